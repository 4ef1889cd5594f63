// Objects of any kind, custom ones too, in the columns that kubectl prints.

import { call } from '../api.js';
import { h } from '../dom.js';
import { short } from '../format.js';
import { collectionPath, discover } from '../kinds.js';
import { drawNow, keep, repeat } from '../live.js';
import { homeNamespace, namespacePicker, widestScope } from '../namespaces.js';
import { listable, may } from '../rights.js';
import { address, setQuery } from '../routes.js';
import { button, choice, empty, filter, heading, link, loaded, table } from '../widgets.js';

const PAGE = 50;
const accept = 'application/json;as=Table;g=meta.k8s.io;v=v1';

function listing(kind, namespace, labelSelector) {
  if (namespace === undefined) return loaded({});
  const path = collectionPath(kind, namespace);
  /** The tokens of the pages behind the first, up to the one that is shown. */
  const tokens = keep(['pages', path, labelSelector], () => []);
  const query = { limit: PAGE, labelSelector, continue: tokens.at(-1) };
  const source = repeat(['table', path, query], 3000, (signal) => call(path, { query, accept, signal }));
  const next = source.value?.metadata.continue;
  const turn = (label, isPossible, change) => button(label, () => {
    if (isPossible) change();
    drawNow();
  }, { 'aria-disabled': !isPossible });
  const draw = ({ columnDefinitions, rows }) => {
    if (!rows?.length) return empty(`No ${kind.plural} here.`);
    const columns = columnDefinitions.map((column, index) => ({ ...column, index }))
      .filter(({ priority, name }) => !priority && name !== 'Name');
    const names = columns.map(({ name }) => short(name, 40));
    return table(['Name', ...names], rows.map(({ cells, object: { metadata } }) => ({
      key: metadata.uid ?? metadata.name,
      cells: [
        [link({ apiVersion: `${kind.group}/${kind.version}`, kind: kind.kind, metadata }),
          !namespace && h('small.line', null, metadata.namespace)],
        ...columns.map(({ index }) => short(cells[index] ?? '', 200)),
      ],
    })));
  };
  return [
    h('section.card', null, loaded(source, draw)),
    (next || tokens.length > 0) && h('nav.pager', { 'aria-label': 'Pages' },
      h('span', { role: 'status' }, `Page ${tokens.length + 1}`,
        tokens.length > 0 && ', from a snapshot taken when you left page 1'),
      turn('Previous', tokens.length > 0, () => tokens.pop()), turn('Next', next, () => tokens.push(next))),
  ];
}

export function resourcesView([group = 'core', name = 'Service'], query) {
  const kinds = discover();
  const id = (kind) => `${kind.group || 'core'}/${kind.kind}`;
  const kind = kinds.value?.find((each) => id(each) === `${group}/${name}`);
  const offersAll = kind?.namespaced && may('list', kind);
  const namespace = kind?.namespaced ? query.namespace ?? widestScope(kind) : '';
  const offered = new Set([...listable(kinds.value ?? [], namespace || homeNamespace()), kind].filter(Boolean));
  const options = [...offered].sort((a, b) => a.kind.localeCompare(b.kind))
    .map((each) => [id(each), each.group.includes('.') ? `${each.kind} (${each.group})` : each.kind]);
  return [
    heading('Resources', null,
      choice('Kind', options, `${group}/${name}`, (chosen) => {
        location.hash = address(['resources', ...chosen.split('/')], { namespace: query.namespace });
      }),
      kind?.namespaced && namespacePicker(namespace ?? '', (chosen) => setQuery({ namespace: chosen }), { offersAll }),
      filter('Labels, as in app=web', query.labels, (labels) => setQuery({ labels }))),
    loaded(kinds, () => (kind ? listing(kind, namespace, query.labels) : empty('The server has no such resource.'))),
  ];
}
