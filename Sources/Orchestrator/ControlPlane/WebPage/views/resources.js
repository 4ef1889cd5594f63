// Objects of any kind, custom ones too, in the columns that kubectl prints.

import { call } from '../api.js';
import { h } from '../dom.js';
import { bytes, number, short } from '../format.js';
import { collectionPath, discover } from '../kinds.js';
import { drawNow, keep, repeat } from '../live.js';
import { homeNamespace, namespacePicker, widestScope } from '../namespaces.js';
import { listable, may } from '../rights.js';
import { address, setQuery } from '../routes.js';
import { sorted } from '../sorting.js';
import { podRowTone } from '../states.js';
import { cpuText, podUsages, volumeSize, volumeSizes } from '../usage.js';
import { badge, button, checkbox, choice, empty, filter, heading, link, loaded, note, table } from '../widgets.js';

const PAGE = 50;
/** The API lists by name only, so another order or a filter needs all rows in the browser. */
const SORTED = 2000;
const accept = 'application/json;as=Table;g=meta.k8s.io;v=v1';

/** The kinds that have a place in the navigation. Each section has a tab for each `[group/Kind, label]`. */
export const SECTIONS = [
  ['Pods', ['core/Pod', 'Pods']],
  ['Services', ['core/Service', 'Services'], ['discovery.k8s.io/EndpointSlice', 'Endpoint slices'],
    ['networking.k8s.io/NetworkPolicy', 'Network policies']],
  ['Ingresses', ['networking.k8s.io/Ingress', 'Ingresses'], ['networking.k8s.io/IngressClass', 'Classes']],
  ['Volumes', ['core/PersistentVolumeClaim', 'Claims'], ['core/PersistentVolume', 'Persistent volumes'],
    ['storage.k8s.io/StorageClass', 'Classes']],
  ['Configuration', ['core/ConfigMap', 'ConfigMaps'], ['core/Secret', 'Secrets'],
    ['core/ServiceAccount', 'Service accounts'], ['core/ResourceQuota', 'Quotas']],
].map(([title, ...tabs]) => ({ name: title.toLowerCase(), title, tabs }));

/** The name of the view that lists a kind. */
export function sectionOf(group, kind) {
  if (group === 'core' && kind === 'Node') return 'nodes';
  return SECTIONS.find(({ tabs }) => tabs.some(([id]) => id === `${group}/${kind}`))?.name ?? 'resources';
}

/** The tone of a row in a table of pods. */
function toneOf(row, columnDefinitions) {
  const cell = cellReader(row, columnDefinitions);
  return podRowTone(cell('Ready'), cell('Status'));
}

/**
 * The columns that the API's table lacks. `amount(row, cell)` is a number to sort by, `draw(row, cell)` the content,
 * and `cell(name)` reads another column of the row.
 */
function usageColumns(kind, namespace, labels) {
  const usages = isPod(kind) && podUsages(namespace, labels);
  if (usages) {
    return [['CPU', 'cpu', cpuText], ['Memory', 'memory', bytes]].map(([name, resource, text]) => {
      const amount = ({ object }) => usages(object.metadata)?.[resource];
      return { name, before: 'Age', amount, draw: (row) => (amount(row) === undefined ? '' : text(amount(row))) };
    });
  }
  if (kind.group || !['PersistentVolumeClaim', 'PersistentVolume'].includes(kind.kind)) return [];
  const sizes = volumeSizes(namespace);
  const volume = ({ object }, cell) => sizes?.get(kind.namespaced ? cell('Volume') : object.metadata.name);
  return [{
    name: 'Used', before: 'Capacity', amount: (row, cell) => volume(row, cell)?.bytes,
    draw: (row, cell) => volumeSize(volume(row, cell), cell('Capacity')),
  }];
}

const cellReader = ({ cells }, columnDefinitions) => (name) =>
  cells[columnDefinitions.findIndex((column) => column.name === name)];

/**
 * A page of the table: `{ columnDefinitions, rows, next, isCut }`. The tokens of a sorted or filtered table are page
 * numbers.
 */
function tablePage(path, { labels: labelSelector, sort, name: part, trouble }, token, added) {
  const isWhole = Boolean(sort || part || trouble);
  const query = isWhole ? { limit: SORTED, labelSelector } : { limit: PAGE, labelSelector, continue: token };
  const { value, error } = repeat(['table', path, query], isWhole ? 10000 : 3000,
    (signal) => call(path, { query, accept, signal }));
  // The heads stay, and keep the focus, while another order loads.
  const last = keep(['shown', path, labelSelector], () => ({}));
  if (!value) return { value: error ? undefined : last.page && { ...last.page, next: null }, error };
  last.page = { ...value, next: value.metadata.continue };
  if (isWhole) {
    const cellOf = (row, column) => {
      const [{ metadata }, cell] = [row.object, cellReader(row, value.columnDefinitions)];
      const own = added.find(({ name }) => name === column);
      // Rows without a figure come last when the largest are asked for.
      if (own) return Math.ceil(own.amount(row, cell) ?? -1);
      return column === 'Namespace' ? metadata.namespace : column === 'Age' ? -new Date(metadata.creationTimestamp)
        : cell(column) ?? (column === 'Name' && metadata.name);
    };
    const matches = (value.rows ?? []).filter((row) => row.object.metadata.name.includes(part?.toLowerCase() ?? '')
      && (!trouble || !['good', 'done'].includes(toneOf(row, value.columnDefinitions))));
    const [rows, end] = [sort ? sorted(matches, sort, cellOf) : matches, (token ?? 1) * PAGE];
    Object.assign(last.page,
      { rows: rows.slice(end - PAGE, end), next: end < rows.length && (token ?? 1) + 1,
        isCut: value.metadata.continue });
  }
  return { value: last.page, error };
}

const cellText = (cell) => short(cell ?? '', 200).replace(/^<(none|unset)>$/, '');

const isPod = (kind) => kind?.kind === 'Pod' && !kind.group;

function listing(kind, namespace, { labels, sort, name: part, trouble }) {
  if (namespace === undefined) return loaded({});
  const view = { labels, sort, name: part, trouble: isPod(kind) && trouble };
  const isFiltered = Boolean(part || view.trouble);
  const path = collectionPath(kind, namespace);
  /** The tokens of the pages behind the first, up to the one that is shown. */
  const tokens = keep(['pages', path, view], () => []);
  const added = usageColumns(kind, namespace, labels);
  const source = tablePage(path, view, tokens.at(-1), added);
  const next = source.value?.next;
  const turn = (label, isPossible, change) => button(label, () => {
    if (isPossible) change();
    drawNow();
  }, { 'aria-disabled': !isPossible });
  const draw = ({ columnDefinitions, rows }) => {
    if (!rows?.length) return empty(`No ${kind.plural} ${isFiltered ? 'match' : 'here'}.`);
    const columns = columnDefinitions.map((column, index) => ({ ...column, index }))
      .filter(({ priority, name }) => (!priority || name === 'Node') && name !== 'Name')
      // Hardly any volume has this class, and its column is wide.
      .filter(({ name, index }) => name !== 'VolumeAttributesClass' || rows.some(({ cells }) => cellText(cells[index])))
      .flatMap((column) => [...added.filter(({ before }) => before === column.name), column]);
    const names = columns.map(({ name }) => short(name, 40));
    const spaces = kind.namespaced && !namespace ? ['Namespace'] : [];
    return table(['Name', ...spaces, ...names], rows.map(({ cells, object, object: { metadata } }) => ({
      key: metadata.uid ?? metadata.name,
      cells: [
        link({ apiVersion: `${kind.group}/${kind.version}`, kind: kind.kind, metadata }),
        ...spaces.map(() => metadata.namespace),
        ...columns.map(({ index, name, draw: own }) => {
          if (own) return own({ object }, cellReader({ cells }, columnDefinitions));
          const word = cellText(cells[index]);
          return isPod(kind) && name === 'Status' ? badge({ tone: toneOf({ cells }, columnDefinitions), word }) : word;
        }),
      ],
    })), { sort, change: (chosen) => setQuery({ sort: chosen }) });
  };
  return [
    source.value?.isCut && note('warn',
      `Only the first ${number(SORTED)} ${kind.plural} by name are ${isFiltered ? 'searched' : 'sorted'}. `,
      `Choose a namespace or labels to ${isFiltered ? 'search' : 'sort'} all.`),
    h('section.card', null, loaded(source, draw)),
    (next || tokens.length > 0) && h('nav.pager', { 'aria-label': 'Pages' },
      h('span', { role: 'status' }, `Page ${tokens.length + 1}`,
        !sort && !isFiltered && tokens.length > 0 && ', from a snapshot taken when you left page 1'),
      turn('Previous', tokens.length > 0, () => tokens.pop()), turn('Next', next, () => tokens.push(next))),
  ];
}

/** Without a section it offers all kinds in a menu. */
export function resourcesView(parts, query, section) {
  const [group, name] = parts.length > 1 ? parts : (section?.tabs[0][0] ?? 'apps/Deployment').split('/');
  const kinds = discover();
  const id = (kind) => `${kind.group || 'core'}/${kind.kind}`;
  const kind = kinds.value?.find((each) => id(each) === `${group}/${name}`);
  const offersAll = kind?.namespaced && may('list', kind);
  const namespace = kind?.namespaced ? query.namespace ?? widestScope(kind) : '';
  const offered = new Set([...listable(kinds.value ?? [], namespace || homeNamespace()), kind].filter(Boolean));
  const options = [...offered].sort((a, b) => a.kind.localeCompare(b.kind))
    .map((each) => [id(each), each.group.includes('.') ? `${each.kind} (${each.group})` : each.kind]);
  return [
    heading(section?.title ?? 'Resources', null,
      !section && choice('Kind', options, `${group}/${name}`, (chosen) => {
        location.hash = address(['resources', ...chosen.split('/')], { namespace: query.namespace });
      }),
      kind?.namespaced && namespacePicker(namespace ?? '', (chosen) => setQuery({ namespace: chosen }), { offersAll }),
      filter('Labels, as in app=web', query.labels, (labels) => setQuery({ labels })),
      filter('Name', query.name, (part) => setQuery({ name: part })),
      isPod(kind) && checkbox('Only trouble', query.trouble, (trouble) => setQuery({ trouble }))),
    section?.tabs.length > 1 && h('nav.tabs', { 'aria-label': 'Kinds' },
      section.tabs.filter(([each]) => options.some(([offer]) => offer === each)).map(([each, label]) => h('a', {
        key: each, href: address([section.name, ...each.split('/')], { namespace: query.namespace }),
        'aria-current': each === `${group}/${name}` && 'page',
      }, label))),
    loaded(kinds, () => (kind ? listing(kind, namespace, query) : empty('The server has no such resource.'))),
  ];
}
