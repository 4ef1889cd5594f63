// Swift's libraries call three functions whose default versions are newer than RHEL 9's glibc and libstdc++.
// Newer systems keep the old versions, so Scripts/package sends the calls there (the linker's --wrap).

#if defined(__x86_64__)
#define FIRST_GLIBC "GLIBC_2.2.5"
#else
#define FIRST_GLIBC "GLIBC_2.17"
#endif

double old_hypot(double, double);
__asm__(".symver old_hypot, hypot@" FIRST_GLIBC);
double __wrap_hypot(double x, double y) { return old_hypot(x, y); }

float old_hypotf(float, float);
__asm__(".symver old_hypotf, hypotf@" FIRST_GLIBC);
float __wrap_hypotf(float x, float y) { return old_hypotf(x, y); }

// std::condition_variable::wait. The new version differs only for cancelled threads, and nothing here cancels one.
void old_wait(void *, void *);
__asm__(".symver old_wait, _ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE@GLIBCXX_3.4.11");
void __wrap__ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE(void *self, void *lock) { old_wait(self, lock); }
