// Why a pod goes where it goes, or nowhere: what `martlet explain` prints.

import { h } from '../dom.js';
import { count, number, short } from '../format.js';
import { once } from '../live.js';
import { nodeReference } from '../routes.js';
import { badge, button, card, link, loaded, note, table } from '../widgets.js';

const SCORES = new Map([
  ['NodeResourcesFit', 'free room'], ['NodeResourcesBalancedAllocation', 'balance of CPU and memory'],
  ['TaintToleration', 'taints'], ['NodeAffinity', 'node affinity'], ['InterPodAffinity', 'pod affinity'],
  ['PodTopologySpread', 'spreading'], ['ImageLocality', 'image locality'],
]);

function decision(pod, { total, feasible, nodes, chosen, objections, preemption, gates }) {
  const { nodeName, schedulerName } = pod.spec;
  const row = ({ name, points, scores, filters }) => ({
    key: name,
    cells: [
      [link(nodeReference(name)), name === nodeName && h('small', null, ' has it')],
      badge(filters.length ? { tone: 'bad', word: 'Does not fit' }
        : name === chosen ? { tone: 'good', word: 'Chosen' } : { tone: 'info', word: 'Fits' }),
      filters.length ? '' : number(points),
      filters.length
        ? filters.map((each) => h('span.line', null, short(each.reasons.join('; ')), h('small', null, ` ${each.name}`)))
        : scores.map((each) => `${each.points} for ${SCORES.get(each.name) ?? each.name}`).join(', '),
    ],
  });
  return [
    chosen ? note('good', `${number(feasible)} of ${count(total, 'node')} can take this pod. Now the scheduler would `
      + `choose ${chosen}.`, nodeName && ` The pod is on ${nodeName}.`)
      : note('warn', total ? `No node can take this pod, out of ${number(total)}.` : 'The cluster has no nodes.'),
    preemption && note('info',
      `On ${preemption.node} preempting these pods would make room: ${short(preemption.victims.join(', '))}.`),
    gates.length > 0 && note('info', `Scheduling waits until these gates are removed: ${short(gates.join(', '))}.`),
    schedulerName !== 'default-scheduler' && note('info', `Another scheduler decides for this pod: ${schedulerName}.`),
    total > nodes.length && objections.length > 0 && card('Objections', table(['Reason', 'Nodes'],
      objections.map((each) => ({ cells: [short(each.reason), number(each.nodes)] })))),
    total > 0 && card(total > nodes.length ? `The first ${nodes.length} nodes` : 'Nodes',
      table(['Node', 'Verdict', 'Points', 'Why'], nodes.map(row))),
  ];
}

export function explainTab({ object: pod }) {
  const { namespace, name, uid } = pod.metadata;
  // It costs the server a look at every pod, so it is not repeated unasked.
  const [source, again] = once(uid, '/data/explain', { namespace, name });
  return [
    h('div.toolbar', null, h('p', null, 'Evaluated again by the scheduler’s own rules, as if the pod had no node.'),
      button('Evaluate again', again)),
    loaded(source, (value) => decision(pod, value)),
  ];
}
