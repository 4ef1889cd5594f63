/* The unwind tables are 9 MB of the packaged program. It recovers from no C++ exception, and Swift keeps frame pointers,
   by which gdb and perf walk the stack. */
SECTIONS { /DISCARD/ : { *(.eh_frame) } } INSERT AFTER .text;
