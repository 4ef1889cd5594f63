// The web page's files, as they are. A new file needs its three lines here; `BrowserTests` notices one that lacks them.
// The compiler names embedded files among its dependencies, so a changed one is built in again.
#include "CWebPage.h"
#include <string.h>

#pragma clang diagnostic ignored "-Wc23-extensions"

#define FILE_NAMED(path) if (strcmp(name, path) == 0) { static const uint8_t bytes[] = {
#define END }; *size = sizeof bytes; return bytes; }

const uint8_t *web_page_file(const char *name, long *size) {
  FILE_NAMED("actions.js")
#embed "../../Orchestrator/ControlPlane/WebPage/actions.js"
  END
  FILE_NAMED("api.js")
#embed "../../Orchestrator/ControlPlane/WebPage/api.js"
  END
  FILE_NAMED("base.css")
#embed "../../Orchestrator/ControlPlane/WebPage/base.css"
  END
  FILE_NAMED("deletion.js")
#embed "../../Orchestrator/ControlPlane/WebPage/deletion.js"
  END
  FILE_NAMED("dialog.js")
#embed "../../Orchestrator/ControlPlane/WebPage/dialog.js"
  END
  FILE_NAMED("diff.js")
#embed "../../Orchestrator/ControlPlane/WebPage/diff.js"
  END
  FILE_NAMED("dom.js")
#embed "../../Orchestrator/ControlPlane/WebPage/dom.js"
  END
  FILE_NAMED("drain.js")
#embed "../../Orchestrator/ControlPlane/WebPage/drain.js"
  END
  FILE_NAMED("format.js")
#embed "../../Orchestrator/ControlPlane/WebPage/format.js"
  END
  FILE_NAMED("icon.svg")
#embed "../../Orchestrator/ControlPlane/WebPage/icon.svg"
  END
  FILE_NAMED("index.html")
#embed "../../Orchestrator/ControlPlane/WebPage/index.html"
  END
  FILE_NAMED("kinds.js")
#embed "../../Orchestrator/ControlPlane/WebPage/kinds.js"
  END
  FILE_NAMED("live.js")
#embed "../../Orchestrator/ControlPlane/WebPage/live.js"
  END
  FILE_NAMED("loader.js")
#embed "../../Orchestrator/ControlPlane/WebPage/loader.js"
  END
  FILE_NAMED("main.js")
#embed "../../Orchestrator/ControlPlane/WebPage/main.js"
  END
  FILE_NAMED("namespaces.js")
#embed "../../Orchestrator/ControlPlane/WebPage/namespaces.js"
  END
  FILE_NAMED("rights.js")
#embed "../../Orchestrator/ControlPlane/WebPage/rights.js"
  END
  FILE_NAMED("routes.js")
#embed "../../Orchestrator/ControlPlane/WebPage/routes.js"
  END
  FILE_NAMED("screen.js")
#embed "../../Orchestrator/ControlPlane/WebPage/screen.js"
  END
  FILE_NAMED("search.js")
#embed "../../Orchestrator/ControlPlane/WebPage/search.js"
  END
  FILE_NAMED("session.js")
#embed "../../Orchestrator/ControlPlane/WebPage/session.js"
  END
  FILE_NAMED("shell.js")
#embed "../../Orchestrator/ControlPlane/WebPage/shell.js"
  END
  FILE_NAMED("sorting.js")
#embed "../../Orchestrator/ControlPlane/WebPage/sorting.js"
  END
  FILE_NAMED("states.js")
#embed "../../Orchestrator/ControlPlane/WebPage/states.js"
  END
  FILE_NAMED("summaries/cluster.js")
#embed "../../Orchestrator/ControlPlane/WebPage/summaries/cluster.js"
  END
  FILE_NAMED("summaries/data.js")
#embed "../../Orchestrator/ControlPlane/WebPage/summaries/data.js"
  END
  FILE_NAMED("summaries/network.js")
#embed "../../Orchestrator/ControlPlane/WebPage/summaries/network.js"
  END
  FILE_NAMED("summaries/parts.js")
#embed "../../Orchestrator/ControlPlane/WebPage/summaries/parts.js"
  END
  FILE_NAMED("summaries/workloads.js")
#embed "../../Orchestrator/ControlPlane/WebPage/summaries/workloads.js"
  END
  FILE_NAMED("usage.js")
#embed "../../Orchestrator/ControlPlane/WebPage/usage.js"
  END
  FILE_NAMED("views.css")
#embed "../../Orchestrator/ControlPlane/WebPage/views.css"
  END
  FILE_NAMED("views/cause.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/cause.js"
  END
  FILE_NAMED("views/create.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/create.js"
  END
  FILE_NAMED("views/deleted.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/deleted.js"
  END
  FILE_NAMED("views/doctor.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/doctor.js"
  END
  FILE_NAMED("views/editor.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/editor.js"
  END
  FILE_NAMED("views/events.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/events.js"
  END
  FILE_NAMED("views/explain.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/explain.js"
  END
  FILE_NAMED("views/history.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/history.js"
  END
  FILE_NAMED("views/logs.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/logs.js"
  END
  FILE_NAMED("views/nodes.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/nodes.js"
  END
  FILE_NAMED("views/object.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/object.js"
  END
  FILE_NAMED("views/overview.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/overview.js"
  END
  FILE_NAMED("views/reach.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/reach.js"
  END
  FILE_NAMED("views/resources.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/resources.js"
  END
  FILE_NAMED("views/signin.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/signin.js"
  END
  FILE_NAMED("views/store.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/store.js"
  END
  FILE_NAMED("views/summary.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/summary.js"
  END
  FILE_NAMED("views/terminal.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/terminal.js"
  END
  FILE_NAMED("views/tree.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/tree.js"
  END
  FILE_NAMED("views/verdict.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/verdict.js"
  END
  FILE_NAMED("views/workloads.js")
#embed "../../Orchestrator/ControlPlane/WebPage/views/workloads.js"
  END
  FILE_NAMED("widgets.js")
#embed "../../Orchestrator/ControlPlane/WebPage/widgets.js"
  END
  FILE_NAMED("yaml.js")
#embed "../../Orchestrator/ControlPlane/WebPage/yaml.js"
  END
  return NULL;
}
