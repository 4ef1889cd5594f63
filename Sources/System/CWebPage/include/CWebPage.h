#pragma once
#include <stdint.h>

/// The bytes of a file of `Sources/Orchestrator/ControlPlane/WebPage`, such as "views/nodes.js"; null where there is none.
const uint8_t *_Nullable web_page_file(const char *_Nonnull name, long *_Nonnull size);
