#include <crypt.h>
#include <dlfcn.h>
#include <stddef.h>

// Debian calls libxcrypt libcrypt.so.1, and RHEL libcrypt.so.2. A program that is linked to one name doesn't start on
// the other system, so the library is loaded when a password is hashed. It stays loaded.
static inline void *ccrypt_find(const char *function) {
  const char *names[] = {"libcrypt.so.1", "libcrypt.so.2"};
  for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
    void *library = dlopen(names[i], RTLD_NOW);
    void *found = library != NULL ? dlsym(library, function) : NULL;
    if (found != NULL) return found;
  }
  return NULL;
}

/// crypt_rn(3); NULL also without the library.
static inline char *ccrypt_rn(const char *phrase, const char *setting, void *data, int size) {
  __typeof__(crypt_rn) *call = (__typeof__(crypt_rn) *)ccrypt_find("crypt_rn");
  return call != NULL ? call(phrase, setting, data, size) : NULL;
}

/// crypt_gensalt_rn(3); NULL also without the library.
static inline char *ccrypt_gensalt_rn(const char *prefix, unsigned long cost, const char *random, int random_size,
                                      char *output, int output_size) {
  __typeof__(crypt_gensalt_rn) *call = (__typeof__(crypt_gensalt_rn) *)ccrypt_find("crypt_gensalt_rn");
  return call != NULL ? call(prefix, cost, random, random_size, output, output_size) : NULL;
}
