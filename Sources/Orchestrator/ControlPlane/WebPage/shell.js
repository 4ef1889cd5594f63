// What stands around every view: navigation, the user, the state of the connection.

import { send } from './api.js';
import { toast } from './dialog.js';
import { h } from './dom.js';
import { clock } from './format.js';
import { Node } from './kinds.js';
import { repeat } from './live.js';
import { isAdministrator, may, maySeeStore } from './rights.js';
import { address, route } from './routes.js';
import { openSearch } from './search.js';
import { session, signOut } from './session.js';
import { sectionOf, SECTIONS } from './views/resources.js';
import { badge, button, hidden, icon, note } from './widgets.js';

const THEME = 'martlet.theme';

/** The system's, until the user chooses. */
export function applyTheme() {
  const theme = localStorage.getItem(THEME);
  if (theme) document.documentElement.dataset.theme = theme;
  else delete document.documentElement.dataset.theme;
}

function switchTheme() {
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  const other = system === 'dark' ? 'light' : 'dark';
  if (localStorage.getItem(THEME) !== other) localStorage.setItem(THEME, other);
  else localStorage.removeItem(THEME);
  applyTheme();
}

export const brand = () => [h('img', { src: 'icon.svg', alt: '', width: 28, height: 28 }), 'Martlet'];

/** A rehearsal has the objects and the certificates of its original, so nothing else tells the two apart. */
function rehearsalBanner() {
  const { value: isRehearsal } = repeat('history', 60000, async (signal) => {
    // The header has the server's time, a space, and the JSON that describes the history of its store.
    const header = (await send('/version', { signal })).headers.get('Martlet-History');
    return Boolean(header) && JSON.parse(header.replace(/^\S+/, '')).kind === 'rehearsal';
  });
  return isRehearsal && note('warn', h('strong', null, 'This cluster is a rehearsal of a restore. '),
    'It has no virtual IP and takes no backups. Changes here don’t reach the original, but its pods run with the real '
    + 'Secrets.');
}

export function shell(view, content) {
  const { parts: [, group, kind, space], query } = route();
  const section = view !== 'object' ? view : ['apps', 'batch'].includes(group) ? 'workloads' : sectionOf(group, kind);
  // The namespace that is looked at goes along to the next view.
  const namespace = view === 'object' ? space !== '-' && space : view === 'workloads' ? group : query.namespace;
  const places = { overview: '#/', nodes: '#/nodes', store: '#/store', workloads: address(['workloads', namespace]) };
  const entry = (name, label) => h('a', {
    href: places[name] ?? address([name], { namespace }), 'aria-current': name === section && 'page',
  }, icon(name), label);
  const tool = (name, label, run) => button([icon(name), hidden(label)], run, { class: 'plain', title: label });
  const { user, end, lost } = session;
  const rehearsal = rehearsalBanner();
  return h('div.shell', null,
    button('Skip to the content', () => document.querySelector('h1')?.focus(), { class: 'skip' }),
    h('header.side', null,
      h('a.brand', { href: '#/' }, brand()),
      button([icon('search'), h('span', null, 'Find'), h('kbd', { 'aria-hidden': true }, '/')], openSearch,
        { class: 'find' }),
      h('nav', { 'aria-label': 'Views' },
        entry('overview', 'Overview'), entry('workloads', 'Workloads'),
        SECTIONS.map(({ name, title }) => entry(name, title)), h('hr'), may('list', Node) && entry('nodes', 'Nodes'),
        maySeeStore() && entry('store', 'Store'), entry('events', 'Events'), entry('resources', 'Resources'),
        isAdministrator() && entry('deleted', 'Recently deleted'), h('hr'), entry('create', 'Create')),
      h('div.account', null,
        h('p', null, h('strong', { title: user.username }, user.username.replace(/^system:serviceaccount:/, '')),
          h('small', null, `Signed in until ${clock(end).slice(0, 5)}`)),
        h('span', { role: 'status' }, badge(lost ? { tone: 'bad', word: 'Offline' } : { tone: 'good', word: 'Live' })),
        tool('theme', 'Switch between light and dark', switchTheme),
        tool('leave', 'Sign out', () => signOut().catch((error) => toast(error.message, 'bad'))))),
    h('main', null,
      (rehearsal || lost) && h('div.banner', null, rehearsal,
        lost && note('bad', h('strong', null, 'Connection lost. '),
          `What you see is from ${clock(lost.since)}. The page keeps trying. `, h('small', null, lost.why))),
      content));
}
