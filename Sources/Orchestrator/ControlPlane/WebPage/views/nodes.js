// Nodes, a page at a time, with what is used and what is requested.

import { actions } from '../actions.js';
import { h } from '../dom.js';
import { CORES, count, number } from '../format.js';
import { Node } from '../kinds.js';
import { keep, poll } from '../live.js';
import { nodeReference, setQuery } from '../routes.js';
import { nodeRowState } from '../states.js';
import { nodeUsage } from '../usage.js';
import { badge, button, checkbox, empty, filter, heading, link, loaded, meter, table } from '../widgets.js';

const PAGE = 20;

/** CPU, memory and pods of a row of the census. Only nodes on the screen are asked what they use. */
export function nodeMeters({ name, ready, allocatable, requested }) {
  const usage = ready === 'True' ? nodeUsage(name) : undefined;
  const amounts = (what) => ({ total: allocatable[what], requested: requested?.[what], used: usage?.[what] });
  const pods = meter(amounts('pods'), { size: 1, name: '' }, ['placed', 'left']);
  return [meter(amounts('cpu'), CORES), meter(amounts('memory')), pods];
}

export function nodeTable(nodes, { isBrief = false, sorting } = {}) {
  if (!nodes.length) return empty('No nodes.');
  const row = (node) => {
    const [reference, state, meters] = [nodeReference(node.name), nodeRowState(node), nodeMeters(node)];
    if (isBrief) return [[link(reference), ' ', badge(state)], meters[0], meters[1]];
    const object = { ...reference, metadata: { name: node.name }, spec: { unschedulable: node.cordoned } };
    return [link(reference), badge(state), ...meters, h('div.tools', null, actions(Node, object, { isRow: true }))];
  };
  return table(isBrief ? ['Node', 'CPU', 'Memory'] : ['Node', 'State', 'CPU', 'Memory', 'Pods', ''],
    nodes.map((node) => ({ key: node.name, cells: row(node) })), sorting);
}

export function nodesView(_, query) {
  const offset = Math.max(0, parseInt(query.from) || 0);
  const nodes = poll('/data/nodes',
    { offset, limit: PAGE, name: query.name?.toLowerCase(), trouble: query.trouble, sort: query.sort });
  const sorting = { sort: query.sort, change: (sort) => setQuery({ sort, from: null }) };
  // The pager and the table stay, and keep the focus, while the next page loads.
  const last = keep('node sums', () => ({}));
  const sums = (last.sums = nodes.value ?? last.sums);
  const turn = (label, from, isPossible) =>
    button(label, () => isPossible && setQuery({ from: from || null }), { 'aria-disabled': !isPossible });
  const matches = sums?.matches ?? 0;
  return [
    heading('Nodes',
      sums ? `${number(sums.ready)} of ${count(sums.total, 'node')} ready, ${number(sums.cordoned)} cordoned.` : '…',
      checkbox('Only with problems', query.trouble, (trouble) => setQuery({ trouble, from: null })),
      filter('Filter by name', query.name, (name) => setQuery({ name, from: null }))),
    h('section.card', null,
      loaded(nodes.error ? nodes : { value: sums }, ({ items }) => nodeTable(items, { sorting }))),
    (matches > PAGE || offset > 0) && h('nav.pager', { 'aria-label': 'Pages' },
      h('span', { role: 'status' },
        sums && `${number(offset + 1)} to ${number(Math.min(offset + PAGE, matches))} of ${number(matches)}`),
      turn('Previous', Math.max(0, offset - PAGE), offset > 0), turn('Next', offset + PAGE, offset + PAGE < matches)),
    h('p.why', null, 'The thin bar is what a node uses now, the wide one what its pods have requested. '
      + 'The scheduler places new pods by the requests alone, and the columns sort by them too.'),
  ];
}
