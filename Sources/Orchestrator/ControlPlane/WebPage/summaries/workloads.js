// Summaries of pods, of their controllers, and of autoscalers and disruption budgets.

import { h } from '../dom.js';
import { count, quantity, resourceAmount, short } from '../format.js';
import { objectPath, selectorText, Service } from '../kinds.js';
import { poll } from '../live.js';
import { may } from '../rights.js';
import { containersOf, replicasOf } from '../states.js';
import { PodMetrics } from '../usage.js';
import { troubleCards } from '../views/cause.js';
import { shortageNote } from '../views/explain.js';
import { containerRows } from '../views/tree.js';
import { card, facts, link, pips } from '../widgets.js';
import { ago, chips, code, MOST, pairs, refer, selectedPods, selection, stack, tableCard, users } from './parts.js';

/** Lists a container's environment variables with their values or sources. Never reads a Secret. */
function environment({ env = [], envFrom = [] }, namespace) {
  const source = (secret, map) =>
    [secret ? 'Secret ' : 'ConfigMap ', refer(secret ? 'Secret' : 'ConfigMap', (secret ?? map)?.name, namespace)];
  const variable = ({ name, value = '', valueFrom }) => {
    if (!valueFrom) return code(`${name}=${value}`);
    const { secretKeyRef, configMapKeyRef, fieldRef, resourceFieldRef } = valueFrom;
    const key = (secretKeyRef ?? configMapKeyRef)?.key;
    return [code(name), ' from ', key ? [source(secretKeyRef, configMapKeyRef), ', key ', code(key)]
      : code(fieldRef?.fieldPath ?? resourceFieldRef?.resource ?? valueFrom)];
  };
  return stack([...env.map(variable), ...envFrom.map(({ secretRef, configMapRef, prefix }) =>
    ['All keys of ', source(secretRef, configMapRef), prefix && [', with the prefix ', code(prefix)]])]);
}

function volumeSource({ name, ...source }, namespace) {
  const { persistentVolumeClaim: claim, configMap, secret, hostPath, projected } = source;
  if (claim) return ['claim ', refer('PersistentVolumeClaim', claim.claimName, namespace)];
  if (configMap) return ['ConfigMap ', refer('ConfigMap', configMap.name, namespace)];
  if (secret) return ['Secret ', refer('Secret', secret.secretName, namespace)];
  if (hostPath) return ['the node’s ', code(hostPath.path)];
  if (projected?.sources?.some((each) => each.serviceAccountToken)) return 'the service account’s token';
  return `${Object.keys(source)[0] ?? 'claim template'} ${name}`;
}

const commandLine = (words = []) =>
  code(words.map((word) => (/^\S+$/.test(word) ? word : JSON.stringify(word))).join(' '));

function probe({ httpGet, tcpSocket, grpc, exec, periodSeconds }) {
  const protocol = httpGet ? `GET ${short(httpGet.path)}` : grpc ? 'gRPC' : 'TCP';
  return [exec ? commandLine(exec.command) : `${protocol} on port ${(httpGet ?? tcpSocket ?? grpc)?.port}`,
    `, every ${periodSeconds} s`];
}

function resourceFacts({ requests = {}, limits = {} } = {}, usage = {}) {
  return [...new Set(['cpu', 'memory', ...Object.keys({ ...requests, ...limits })])].slice(0, MOST).map((name) => {
    const text = (amounts) => resourceAmount(name, quantity(amounts[name]));
    return [name === 'cpu' ? 'CPU' : name === 'memory' ? 'Memory' : name, [
      usage[name] && [h('b', null, `${text(usage)} used`), ', '],
      requests[name] ? `${text(requests)} requested` : 'no request',
      limits[name] ? `, limit ${text(limits)}` : ', no limit',
    ]];
  });
}

/** A card for each container of a pod or of a template. */
function containerCards(pod, namespace, metrics) {
  const mount = (path, name, isReadOnly) => [code(path), ' from ',
    volumeSource(pod.spec.volumes?.find((each) => each.name === name) ?? { name }, namespace),
    isReadOnly && h('small', null, ' read-only')];
  return containersOf(pod).slice(0, MOST).map(({ spec, role }) => card(`${role} ${spec.name}`, facts([
    ['Image', code(spec.image)], ['Command', commandLine([...spec.command ?? [], ...spec.args ?? []])],
    ...resourceFacts(spec.resources, metrics?.containers?.find(({ name }) => name === spec.name)?.usage),
    ['Ports', chips(spec.ports?.map(({ name, containerPort, protocol, hostPort }) =>
      `${containerPort}/${protocol}${name ? ` (${name})` : ''}${hostPort ? `, host port ${hostPort}` : ''}`))],
    ['Environment', environment(spec, namespace)],
    ['Mounts', stack(spec.volumeMounts?.map(({ mountPath, name, readOnly }) => mount(mountPath, name, readOnly)))],
    ['Block devices', stack(spec.volumeDevices?.map(({ devicePath, name }) => mount(devicePath, name)))],
    ...[['Startup', spec.startupProbe], ['Readiness', spec.readinessProbe], ['Liveness', spec.livenessProbe]]
      .map(([name, given]) => [`${name} probe`, given && probe(given)]),
  ])));
}

const services = (labels, namespace) => users(Service, namespace, ({ selector = {} }) =>
  Object.keys(selector).length > 0 && Object.entries(selector).every(([key, value]) => labels?.[key] === value));

function pod(object) {
  const { metadata, spec, status = {} } = object;
  const { namespace } = metadata;
  const metrics = status.phase === 'Running' && may('get', PodMetrics, { namespace })
    && poll(objectPath(PodMetrics, metadata), {}, 5000).value;
  return {
    lead: [shortageNote(object), card('Containers', h('ul.tree', null, containerRows(object))), troubleCards(object)],
    facts: [
      ['Node', refer('Node', spec.nodeName)], ['Address', status.podIPs?.map(({ ip }) => ip).join(', ')],
      ['Services', services(metadata.labels, namespace)],
      ['Service account', refer('ServiceAccount', spec.serviceAccountName, namespace)], ['QoS class', status.qosClass],
      ['Priority class', spec.priorityClassName], ['Node selector', pairs(spec.nodeSelector)],
      ...(spec.resources ? resourceFacts(spec.resources) : []),
    ],
    cards: containerCards(object, namespace, metrics),
  };
}

function replicated(object) {
  const { metadata: { namespace }, spec } = object;
  return {
    facts: [
      ['Pods', pips(replicasOf(object))], ['Selector', selection(spec.selector)],
      ['Services', services(spec.template.metadata?.labels, namespace)],
      ['Strategy', (spec.strategy ?? spec.updateStrategy)?.type],
      ['Node selector', pairs(spec.template.spec.nodeSelector)],
      ['Claim templates', chips(spec.volumeClaimTemplates
        ?.map((each) => `${each.metadata?.name}: ${each.spec?.resources?.requests?.storage}`))],
    ],
    cards: containerCards(spec.template, namespace),
  };
}

const job = ({ metadata, spec, status = {} }) => ({
  facts: [
    ['Pods', `${status.succeeded ?? 0} of ${spec.completions ?? 1} done, ${status.active ?? 0} active, `
      + `${status.failed ?? 0} failed`],
    ['Parallelism', spec.parallelism], ['Retry limit', spec.backoffLimit], ['Started', ago(status.startTime)],
    ['Took', status.completionTime && `${(new Date(status.completionTime) - new Date(status.startTime)) / 1000} s`],
  ],
  cards: containerCards(spec.template, metadata.namespace),
});

const cronJob = ({ metadata, spec, status = {} }) => ({
  facts: [
    ['Schedule', [code(spec.schedule), ' ', spec.timeZone]], ['Concurrent runs', spec.concurrencyPolicy],
    ['Last scheduled', ago(status.lastScheduleTime) || 'Never'], ['Last success', ago(status.lastSuccessfulTime)],
  ],
  cards: containerCards(spec.jobTemplate.spec.template, metadata.namespace),
});

function autoscaler({ metadata: { namespace }, spec, status = {} }) {
  const body = (metric) => Object.values(metric).find((each) => typeof each === 'object') ?? {};
  const title = ({ name, metric, container, describedObject }) =>
    [name ?? metric?.name, container ?? describedObject?.name].filter(Boolean).join(' of ');
  const level = ({ averageUtilization, averageValue, value } = {}) => (averageUtilization !== undefined
    ? `${averageUtilization}% of requests` : averageValue ? `${averageValue} per pod` : value ?? 'Unknown');
  const target = spec.scaleTargetRef;
  return {
    facts: [
      ['Scales', link({ ...target, namespace }, `${target.kind} ${target.name}`)],
      ['Range', `${spec.minReplicas} to ${count(spec.maxReplicas, 'pod')}`],
      ['Pods', `${status.currentReplicas ?? 0} now, ${status.desiredReplicas ?? 0} wanted`],
      ['Last scaled', ago(status.lastScaleTime)],
    ],
    cards: tableCard('Metrics', ['Metric', 'Now', 'Target'], spec.metrics?.map(body).map((metric) => [
      short(title(metric)),
      level(status.currentMetrics?.map(body).find((each) => title(each) === title(metric))?.current),
      level(metric.target),
    ])),
  };
}

const budget = ({ metadata, spec = {}, status = {} }) => ({
  facts: [
    ['Selector', spec.selector ? selection(spec.selector, 'All pods') : 'No pods'],
    ['Min available', spec.minAvailable], ['Max unavailable', spec.maxUnavailable],
    ['Healthy pods', `${status.currentHealthy ?? 0}, and ${status.desiredHealthy ?? 0} needed`],
    ['Evictions allowed', status.disruptionsAllowed],
  ],
  last: spec.selector && selectedPods(metadata, selectorText(spec.selector)),
});

export default {
  Pod: pod, 'apps/Deployment': replicated, 'apps/ReplicaSet': replicated, 'apps/StatefulSet': replicated,
  'apps/DaemonSet': replicated, 'batch/Job': job, 'batch/CronJob': cronJob,
  'autoscaling/HorizontalPodAutoscaler': autoscaler, 'policy/PodDisruptionBudget': budget,
};
