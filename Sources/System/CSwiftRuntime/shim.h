#include <stdbool.h>

// The switch that debuggers use. It is weak, so a runtime without it only stays slower.
extern bool _swift_disableExclusivityChecking __attribute__((weak));

/// Makes dependencies, whose compiler flags a manifest can't change, skip their checks of exclusive access too.
static inline void skip_exclusivity_checks(void) {
  if (&_swift_disableExclusivityChecking) _swift_disableExclusivityChecking = true;
}
