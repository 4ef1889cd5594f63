// Starts the page: signs in, and draws the view that the address names.

import { toast } from './dialog.js';
import { h, render } from './dom.js';
import { drawNow, setOwner, startDrawing } from './live.js';
import { route } from './routes.js';
import { openSearch } from './search.js';
import { checkSession, keepSession, session, signIn } from './session.js';
import { applyTheme, shell } from './shell.js';
import { createView } from './views/create.js';
import { deletedView } from './views/deleted.js';
import { eventsView } from './views/events.js';
import { nodesView } from './views/nodes.js';
import { objectView } from './views/object.js';
import { overview } from './views/overview.js';
import { resourcesView, SECTIONS } from './views/resources.js';
import { signInView } from './views/signin.js';
import { storeView } from './views/store.js';
import { workloadsView } from './views/workloads.js';
import { heading, note } from './widgets.js';

const VIEWS = new Map(Object.entries({
  overview, workloads: workloadsView, nodes: nodesView, store: storeView, events: eventsView,
  resources: resourcesView, object: objectView, create: createView, deleted: deletedView,
}));
for (const section of SECTIONS) VIEWS.set(section.name, (parts, query) => resourcesView(parts, query, section));

const page = document.getElementById('page');

function content(name, parts, query) {
  if (!VIEWS.has(name)) return heading('No such page', h('a', { href: '#/' }, 'Go to the overview'));
  try {
    return VIEWS.get(name)(parts, query);
  } catch (error) {
    // An object of a shape that nobody foresaw costs this view, not the page.
    console.error(error);
    return [heading('This cannot be shown'), note('bad', error.message)];
  }
}

function frame() {
  const { parts: [first, ...parts], query } = route();
  const name = first || 'overview';
  setOwner(session.user);
  render(page, session.user ? shell(name, h('div.view', { key: name }, content(name, parts, query))) : signInView());
  const title = `${page.querySelector('h1')?.textContent ?? ''} · Martlet`;
  if (document.title !== title) document.title = title;
}

/** The secret leaves the address, and so the browser's history, before anything else happens. */
async function useLink() {
  const link = /^#link=(.*)/.exec(location.hash)?.[1];
  if (link === undefined) return;
  history.replaceState(null, '', '#/');
  try {
    await signIn({ link });
  } catch (error) {
    const notice = error.status === 401 ? 'This link was used already, or has expired.' : error.message;
    await checkSession();
    if (session.user) toast(`${notice} You are still signed in as ${session.user.username}.`, 'info');
    else session.notice = notice;
  }
}

async function navigate() {
  await useLink();
  drawNow();
  // Screen readers hear of a new view by the focus. A tab or a menu that is still there keeps it.
  if (page.querySelector('main')?.contains(document.activeElement)) return;
  page.querySelector('h1')?.focus({ preventScroll: true });
  scrollTo(0, 0);
}

function onKey(event) {
  const isBusy = event.target.closest('input, textarea, select') || document.querySelector('dialog');
  if (event.key !== '/' || event.ctrlKey || event.metaKey || isBusy || !session.user) return;
  event.preventDefault();
  openSearch();
}

applyTheme();
await useLink();
if (!session.user) await checkSession();
keepSession();
startDrawing(frame);
addEventListener('hashchange', navigate);
addEventListener('keydown', onKey);
