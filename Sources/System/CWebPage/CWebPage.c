// The web page's files, as they are. A new file needs its three lines here; `BrowserTests` notices one that lacks them.
// The compiler names embedded files among its dependencies, so a changed one is built in again.
#include "CWebPage.h"
#include <string.h>

#pragma clang diagnostic ignored "-Wc23-extensions"

#define FILE_NAMED(path) if (strcmp(name, path) == 0) { static const uint8_t bytes[] = {
#define END }; *size = sizeof bytes; return bytes; }

const uint8_t *web_page_file(const char *name, long *size) {
  FILE_NAMED("actions.js")
#embed "../../Orchestrator/WebPage/actions.js"
  END
  FILE_NAMED("api.js")
#embed "../../Orchestrator/WebPage/api.js"
  END
  FILE_NAMED("base.css")
#embed "../../Orchestrator/WebPage/base.css"
  END
  FILE_NAMED("dialog.js")
#embed "../../Orchestrator/WebPage/dialog.js"
  END
  FILE_NAMED("diff.js")
#embed "../../Orchestrator/WebPage/diff.js"
  END
  FILE_NAMED("dom.js")
#embed "../../Orchestrator/WebPage/dom.js"
  END
  FILE_NAMED("drain.js")
#embed "../../Orchestrator/WebPage/drain.js"
  END
  FILE_NAMED("format.js")
#embed "../../Orchestrator/WebPage/format.js"
  END
  FILE_NAMED("icon.svg")
#embed "../../Orchestrator/WebPage/icon.svg"
  END
  FILE_NAMED("index.html")
#embed "../../Orchestrator/WebPage/index.html"
  END
  FILE_NAMED("kinds.js")
#embed "../../Orchestrator/WebPage/kinds.js"
  END
  FILE_NAMED("live.js")
#embed "../../Orchestrator/WebPage/live.js"
  END
  FILE_NAMED("loader.js")
#embed "../../Orchestrator/WebPage/loader.js"
  END
  FILE_NAMED("main.js")
#embed "../../Orchestrator/WebPage/main.js"
  END
  FILE_NAMED("namespaces.js")
#embed "../../Orchestrator/WebPage/namespaces.js"
  END
  FILE_NAMED("rights.js")
#embed "../../Orchestrator/WebPage/rights.js"
  END
  FILE_NAMED("routes.js")
#embed "../../Orchestrator/WebPage/routes.js"
  END
  FILE_NAMED("screen.js")
#embed "../../Orchestrator/WebPage/screen.js"
  END
  FILE_NAMED("search.js")
#embed "../../Orchestrator/WebPage/search.js"
  END
  FILE_NAMED("session.js")
#embed "../../Orchestrator/WebPage/session.js"
  END
  FILE_NAMED("shell.js")
#embed "../../Orchestrator/WebPage/shell.js"
  END
  FILE_NAMED("sorting.js")
#embed "../../Orchestrator/WebPage/sorting.js"
  END
  FILE_NAMED("states.js")
#embed "../../Orchestrator/WebPage/states.js"
  END
  FILE_NAMED("summaries/cluster.js")
#embed "../../Orchestrator/WebPage/summaries/cluster.js"
  END
  FILE_NAMED("summaries/data.js")
#embed "../../Orchestrator/WebPage/summaries/data.js"
  END
  FILE_NAMED("summaries/network.js")
#embed "../../Orchestrator/WebPage/summaries/network.js"
  END
  FILE_NAMED("summaries/parts.js")
#embed "../../Orchestrator/WebPage/summaries/parts.js"
  END
  FILE_NAMED("summaries/workloads.js")
#embed "../../Orchestrator/WebPage/summaries/workloads.js"
  END
  FILE_NAMED("views.css")
#embed "../../Orchestrator/WebPage/views.css"
  END
  FILE_NAMED("views/create.js")
#embed "../../Orchestrator/WebPage/views/create.js"
  END
  FILE_NAMED("views/doctor.js")
#embed "../../Orchestrator/WebPage/views/doctor.js"
  END
  FILE_NAMED("views/editor.js")
#embed "../../Orchestrator/WebPage/views/editor.js"
  END
  FILE_NAMED("views/events.js")
#embed "../../Orchestrator/WebPage/views/events.js"
  END
  FILE_NAMED("views/explain.js")
#embed "../../Orchestrator/WebPage/views/explain.js"
  END
  FILE_NAMED("views/history.js")
#embed "../../Orchestrator/WebPage/views/history.js"
  END
  FILE_NAMED("views/logs.js")
#embed "../../Orchestrator/WebPage/views/logs.js"
  END
  FILE_NAMED("views/nodes.js")
#embed "../../Orchestrator/WebPage/views/nodes.js"
  END
  FILE_NAMED("views/object.js")
#embed "../../Orchestrator/WebPage/views/object.js"
  END
  FILE_NAMED("views/overview.js")
#embed "../../Orchestrator/WebPage/views/overview.js"
  END
  FILE_NAMED("views/reach.js")
#embed "../../Orchestrator/WebPage/views/reach.js"
  END
  FILE_NAMED("views/resources.js")
#embed "../../Orchestrator/WebPage/views/resources.js"
  END
  FILE_NAMED("views/signin.js")
#embed "../../Orchestrator/WebPage/views/signin.js"
  END
  FILE_NAMED("views/store.js")
#embed "../../Orchestrator/WebPage/views/store.js"
  END
  FILE_NAMED("views/summary.js")
#embed "../../Orchestrator/WebPage/views/summary.js"
  END
  FILE_NAMED("views/terminal.js")
#embed "../../Orchestrator/WebPage/views/terminal.js"
  END
  FILE_NAMED("views/tree.js")
#embed "../../Orchestrator/WebPage/views/tree.js"
  END
  FILE_NAMED("views/workloads.js")
#embed "../../Orchestrator/WebPage/views/workloads.js"
  END
  FILE_NAMED("widgets.js")
#embed "../../Orchestrator/WebPage/widgets.js"
  END
  FILE_NAMED("yaml.js")
#embed "../../Orchestrator/WebPage/yaml.js"
  END
  return NULL;
}
