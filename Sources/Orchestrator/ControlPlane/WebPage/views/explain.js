// Why a pod goes where it goes, or nowhere: what `martlet explain` prints.

import { h } from '../dom.js';
import { count, number, quantity, resourceAmount, short } from '../format.js';
import { Node, Pod } from '../kinds.js';
import { once } from '../live.js';
import { may } from '../rights.js';
import { nodeReference, objectAddress } from '../routes.js';
import { conditionOf } from '../states.js';
import { badge, button, card, link, loaded, note, table } from '../widgets.js';

const SCORES = new Map([
  ['NodeResourcesFit', 'free resources'], ['NodeResourcesBalancedAllocation', 'balance of CPU and memory'],
  ['TaintToleration', 'taints'], ['NodeAffinity', 'node affinity'], ['InterPodAffinity', 'pod affinity'],
  ['PodTopologySpread', 'spreading'], ['ImageLocality', 'image locality'],
]);

export const mayExplain = () => may('list', Pod) && may('list', Node);

/** It costs the server a look at every pod, so it is not repeated unasked. */
const explanation = ({ metadata: { namespace, name, uid } }) => once(uid, '/data/explain', { namespace, name });

function shortage({ resource, wanted, free, allocatable }) {
  const text = (value) => resourceAmount(resource, quantity(value));
  return resource === 'pods' ? `Too many pods: the node takes ${text(allocatable)}`
    : `Insufficient ${resource}: needs ${text(wanted)}, free ${text(free)} of ${text(allocatable)}`;
}

/** For the summary of a pod that lacks room: the numbers of the node that comes closest. */
export function shortageNote(pod) {
  const lacksRoom = /Insufficient|Too many pods/.test(conditionOf(pod, 'PodScheduled')?.message);
  const node = lacksRoom && mayExplain() && explanation(pod)[0].value?.nodes[0];
  return node?.shortages?.length > 0 && note('warn', 'The closest fit is ', link(nodeReference(node.name)),
    `. ${node.shortages.map(shortage).join('. ')}. `,
    h('a', { href: objectAddress(pod, 'scheduling') }, 'Show all nodes'));
}

function decision(pod, { total, feasible, nodes, chosen, objections, preemption, preemptionNodes, gates }) {
  const { nodeName, schedulerName } = pod.spec;
  const row = ({ name, points, scores, filters, shortages }) => ({
    key: name,
    cells: [
      [link(nodeReference(name)), name === nodeName && h('small', null, ' (current node)')],
      badge(filters.length ? { tone: 'bad', word: 'Does not fit' }
        : name === chosen ? { tone: 'good', word: 'Chosen' } : { tone: 'info', word: 'Fits' }),
      filters.length ? '' : number(points),
      filters.length
        ? filters.map((each) => (each.name === 'NodeResourcesFit' && shortages?.map(shortage) || each.reasons)
          .map((reason) => h('span.line', null, short(reason), h('small', null, ` ${each.name}`))))
        : scores.map((each) => `${each.points} for ${SCORES.get(each.name) ?? each.name}`).join(', '),
    ],
  });
  return [
    chosen ? note('good', `${number(feasible)} of ${count(total, 'node')} can take this pod. Now the scheduler would `
      + `choose ${chosen}.`, nodeName && ` The pod is on ${nodeName}.`)
      : note('warn', total ? `No node can take this pod, out of ${number(total)}.` : 'The cluster has no nodes.'),
    preemption && note('info',
      `On ${preemption.node} preempting these pods would make room: ${short(preemption.victims.join(', '))}.`),
    preemptionNodes >= 0 && note('info', `Preemption was tried on the first ${count(preemptionNodes, 'node')} only. `
      + 'martlet explain has no such limit.'),
    gates.length > 0 && note('info', `Scheduling waits until these gates are removed: ${short(gates.join(', '))}.`),
    schedulerName !== 'default-scheduler' && note('info', `Another scheduler decides for this pod: ${schedulerName}.`),
    total > nodes.length && objections.length > 0 && card('Objections', table(['Reason', 'Nodes'],
      objections.map((each) => ({ cells: [short(each.reason), number(each.nodes)] })))),
    total > 0 && card(total > nodes.length ? `The first ${nodes.length} nodes` : 'Nodes',
      table(['Node', 'Verdict', 'Points', 'Why'], nodes.map(row))),
  ];
}

export function explainTab({ object: pod }) {
  const [source, again] = explanation(pod);
  return [
    h('div.toolbar', null, h('p', null, 'Evaluated again by the scheduler’s own rules, as if the pod had no node.'),
      button('Evaluate again', again)),
    loaded(source, (value) => decision(pod, value)),
  ];
}
