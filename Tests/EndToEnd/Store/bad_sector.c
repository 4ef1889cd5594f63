// Preloaded into a member, this fails every read that touches one block of one file, as a bad sector does.
//
// BAD_SECTOR is "OFFSET INODE". The block stays bad when its file is renamed, and a new file of the same name is sound.
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread(int file, void *bytes, size_t count, off_t offset) {
  const char *setting = getenv("BAD_SECTOR");
  long block;
  unsigned long inode;
  struct stat status;
  if (setting && sscanf(setting, "%ld %lu", &block, &inode) == 2 && fstat(file, &status) == 0 && status.st_ino == inode &&
      offset < block + 4096 && offset + (off_t)count > block) {
    errno = EIO;
    return -1;
  }
  return syscall(SYS_pread64, file, bytes, count, offset);
}
