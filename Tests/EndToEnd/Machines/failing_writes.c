// Preloaded into every program of a test machine, this lists the kinds of writes below DATA, and fails one of them once.
//
// A kind is a call and a path without its numbers and hashes. CONTROL/kinds gets a line for each write. CONTROL/fault is a
// symbolic link to "ERRNO KIND", which the failing write removes.
#define _GNU_SOURCE
#include <ctype.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static int fails(const char *call, const char *path) {
  if (strncmp(path, DATA "/", sizeof DATA) != 0 || strlen(path) > 900) return 0;
  char kind[1024], fault[1024] = "", *wanted;
  int length = sprintf(kind, "%s ", call);
  for (path += sizeof DATA; *path;) {
    size_t word = strspn(path, "0123456789abcdefABCDEF-");
    // This volume's name has a random end.
    if (strncmp(path, "kube-api-access-", 16) == 0) word = strcspn(path, "/");
    if (word > 4 || isdigit(*path)) {
      kind[length++] = '#';
      path += word;
    } else {
      kind[length++] = *path++;
    }
  }
  kind[length] = '\n';
  int list = syscall(SYS_openat, AT_FDCWD, CONTROL "/kinds", O_WRONLY | O_APPEND | O_CLOEXEC);
  if (list >= 0) {
    syscall(SYS_write, list, kind, length + 1);
    close(list);
  }
  kind[length] = 0;
  if (readlink(CONTROL "/fault", fault, sizeof fault - 1) < 0) return 0;
  int number = strtol(fault, &wanted, 10);
  if (strcmp(wanted + 1, kind) != 0 || unlink(CONTROL "/fault") != 0) return 0;
  errno = number;
  return 1;
}

static int fails_at(const char *call, int file) {
  char link[32], path[1024] = "";
  sprintf(link, "/proc/self/fd/%d", file);
  return readlink(link, path, sizeof path - 1) > 0 && fails(call, path);
}

int open(const char *path, int flags, ...) {
  va_list rest;
  va_start(rest, flags);
  int mode = va_arg(rest, int);
  va_end(rest);
  return flags & O_CREAT && fails("open", path) ? -1 : syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

// Calls that take a folder have one kind for each folder: an image has hundreds of files.
int openat(int folder, const char *name, int flags, ...) {
  va_list rest;
  va_start(rest, flags);
  int mode = va_arg(rest, int);
  va_end(rest);
  return flags & O_CREAT && fails_at("openat", folder) ? -1 : syscall(SYS_openat, folder, name, flags, mode);
}

int mkdirat(int folder, const char *name, mode_t mode) {
  return faccessat(folder, name, F_OK, 0) != 0 && fails_at("mkdirat", folder) ? -1 : NEXT(mkdirat)(folder, name, mode);
}

int symlinkat(const char *target, int folder, const char *name) {
  return fails_at("linkat", folder) ? -1 : NEXT(symlinkat)(target, folder, name);
}

int linkat(int source, const char *from, int folder, const char *to, int flags) {
  return fails_at("linkat", folder) ? -1 : NEXT(linkat)(source, from, folder, to, flags);
}

int renameat(int source, const char *from, int folder, const char *to) {
  return fails_at("renameat", folder) ? -1 : NEXT(renameat)(source, from, folder, to);
}

ssize_t pwrite(int file, const void *bytes, size_t count, off_t offset) {
  return fails_at("write", file) ? -1 : NEXT(pwrite)(file, bytes, count, offset);
}

ssize_t write(int file, const void *bytes, size_t count) {
  return fails_at("write", file) ? -1 : syscall(SYS_write, file, bytes, count);
}

int posix_fallocate(int file, off_t at, off_t size) { return fails_at("allocate", file) ? errno : NEXT(posix_fallocate)(file, at, size); }
int ftruncate(int file, off_t size) { return fails_at("truncate", file) ? -1 : NEXT(ftruncate)(file, size); }
int link(const char *from, const char *to) { return fails("link", to) ? -1 : NEXT(link)(from, to); }
int fsync(int file) { return fails_at("sync", file) ? -1 : NEXT(fsync)(file); }
int fdatasync(int file) { return fails_at("sync", file) ? -1 : NEXT(fdatasync)(file); }
int syncfs(int file) { return fails_at("sync", file) ? -1 : NEXT(syncfs)(file); }
int rename(const char *from, const char *to) { return fails("rename", to) ? -1 : NEXT(rename)(from, to); }
int symlink(const char *target, const char *path) { return fails("link", path) ? -1 : NEXT(symlink)(target, path); }
int mkdir(const char *path, mode_t mode) { return access(path, F_OK) != 0 && fails("mkdir", path) ? -1 : NEXT(mkdir)(path, mode); }
