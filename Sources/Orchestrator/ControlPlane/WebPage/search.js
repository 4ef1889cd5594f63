// Finds objects by a part of their name. The server searches: the page has only what it shows.

import { call } from './api.js';
import { openDialog } from './dialog.js';
import { h, render } from './dom.js';
import { homeNamespace } from './namespaces.js';
import { objectAddress } from './routes.js';
import { icon } from './widgets.js';

export function openSearch() {
  const { node, signal } = openDialog('Find', 'finder');
  let [items, chosen, status, latest, timer] = [[], 0, 'Workloads, pods, services, nodes and more.', '', null];
  const go = (item) => {
    node.close();
    location.hash = objectAddress(item);
  };
  const search = async (text) => {
    const answer = await call('/data/search', { query: { text, namespace: homeNamespace() }, signal })
      .catch((error) => ({ items: [], error }));
    if (text !== latest) return;
    [items, chosen] = [answer.items, 0];
    status = answer.error?.message ?? (items.length ? '↑ ↓ to choose, Enter to open.' : 'No object has this name.');
    draw();
  };
  const oninput = ({ target }) => {
    latest = target.value.trim();
    clearTimeout(timer);
    timer = setTimeout(search, 120, latest);
  };
  const onkeydown = (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key];
    if (step === undefined || !items.length) return;
    event.preventDefault();
    if (step === 0) return go(items[chosen]);
    chosen = (chosen + step + items.length) % items.length;
    draw();
    document.getElementById(`match-${chosen}`).scrollIntoView({ block: 'nearest' });
  };
  const match = (item, index) =>
    h('li', { id: `match-${index}`, role: 'option', 'aria-selected': index === chosen, onclick: () => go(item) },
      h('span.kind', null, item.kind), ' ', h('strong', null, item.name), ' ', h('small', null, item.namespace));
  const draw = () => render(node,
    h('label', null, icon('search'), h('input', {
      role: 'combobox', 'aria-label': 'Find by name', placeholder: 'Find by name', 'aria-controls': 'matches',
      'aria-expanded': items.length > 0, 'aria-activedescendant': items.length ? `match-${chosen}` : null,
      autocomplete: 'off', spellcheck: 'false', oninput, onkeydown,
    })),
    h('ul', { id: 'matches', role: 'listbox', 'aria-label': 'Matches' }, items.map(match)),
    h('p', { role: 'status' }, status));
  node.onclick = (event) => event.target === node && node.close();
  draw();
  node.querySelector('input').focus();
}
