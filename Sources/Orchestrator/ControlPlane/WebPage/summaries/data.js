// Summaries of what pods mount: claims, volumes, ConfigMaps and Secrets.

import { call } from '../api.js';
import { download, toast } from '../dialog.js';
import { h } from '../dom.js';
import { bytes, short } from '../format.js';
import { objectPath, Pod, Secret } from '../kinds.js';
import { drawNow, keep } from '../live.js';
import { may } from '../rights.js';
import { volumeSize, volumeSizes } from '../usage.js';
import { button, hidden } from '../widgets.js';
import { chips, code, pairs, refer, tableCard, users } from './parts.js';

/** Maximum number of characters shown for one value. */
const LONGEST = 10000;
const StorageClass = 'storage.k8s.io/StorageClass';

const decode = (base64) => Uint8Array.from(atob(base64), (each) => each.charCodeAt(0));
const sizeOf = (base64) => bytes(Math.floor((base64 ?? '').replaceAll('=', '').length * 3 / 4));
const valueBlock = (text) => h('pre.value', { tabindex: 0 }, short(text, LONGEST));

/** Links to the pods that reference a Secret or ConfigMap. `field` is `secret` or `configMap`. */
const readers = (field, { name, namespace }) => users(Pod, namespace, (spec) => [
  ...(spec.volumes ?? []).flatMap((each) => each.projected?.sources ?? [each]).map((each) => each[field]),
  ...[...spec.initContainers ?? [], ...spec.containers].flatMap(({ env = [], envFrom = [] }) =>
    [...env.map((each) => each.valueFrom?.[`${field}KeyRef`]), ...envFrom.map((each) => each[`${field}Ref`])]),
  ...(field === 'secret' && spec.imagePullSecrets || []),
].some((each) => (each?.secretName ?? each?.name) === name));

const configMap = ({ metadata, data = {}, binaryData = {}, immutable }) => ({
  facts: [['Immutable', immutable && 'Yes'], ['Used by pods', readers('configMap', metadata)]],
  lead: tableCard('Data', ['Key', 'Value'], [
    ...Object.entries(data).map(([key, value]) => [code(key), valueBlock(value)]),
    ...Object.entries(binaryData).map(([key, value]) => [code(key), `Binary, ${sizeOf(value)}`]),
  ], 'No keys.'),
});

function textOf(content) {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(content);
  } catch {
    return null;
  }
}

function secret({ metadata, data = {}, type, immutable }) {
  // Revealed values are hidden again when the user leaves the view or the Secret changes.
  const revealed = keep(['revealed', metadata.uid, metadata.resourceVersion], () => new Map());
  const mayGet = may('get', Secret, metadata);
  const row = ([key, value]) => {
    const tool = (label, run) => button([label, hidden(` ${key}`)],
      () => Promise.resolve().then(run).catch((error) => toast(error.message, 'bad')).then(drawNow),
      { class: 'small' });
    // Fetch the Secret in a separate request, so that revealing a value shows up in the audit log.
    const reveal = async () => {
      const content = decode((await call(objectPath(Secret, metadata))).data?.[key] ?? '');
      revealed.set(key, { content, text: textOf(content) });
    };
    const { content, text } = revealed.get(key) ?? {};
    return [code(key),
      content && text !== null ? valueBlock(text)
        : h('span.masked', null, content ? 'Binary, ' : '•••••••• ', sizeOf(value)),
      mayGet && h('div.tools', null,
        text && tool('Copy', () => navigator.clipboard.writeText(text).then(() => toast(`${key} is copied.`))),
        content && tool('Download', () => download(key, [content])),
        content ? tool('Hide', () => revealed.delete(key)) : tool('Reveal', reveal))];
  };
  return {
    facts: [['Type', code(type)], ['Immutable', immutable && 'Yes'], ['Used by pods', readers('secret', metadata)]],
    lead: tableCard('Data', ['Key', 'Value', ''], Object.entries(data).map(row), 'No keys.'),
  };
}

const storageFacts = (spec) => [
  ['Access', spec.accessModes?.join(', ')], ['Mode', spec.volumeMode],
  ['Class', refer(StorageClass, spec.storageClassName)],
];

const usedSpace = (namespace, name, capacity) =>
  ['Used', name && volumeSize(volumeSizes(namespace, name)?.get(name), capacity)];

const claim = ({ metadata: { name, namespace }, spec, status }) => ({
  facts: [
    ['Requested', spec.resources?.requests?.storage], ['Capacity', status?.capacity?.storage],
    usedSpace(namespace, spec.volumeName, status?.capacity?.storage), ...storageFacts(spec),
    ['Volume', refer('PersistentVolume', spec.volumeName)],
    ['Used by pods', users(Pod, namespace,
      ({ volumes }) => volumes?.some((each) => each.persistentVolumeClaim?.claimName === name))],
  ],
});

const volume = ({ metadata, spec }) => ({
  facts: [
    ['Capacity', spec.capacity?.storage], usedSpace('', metadata.name, spec.capacity?.storage), ...storageFacts(spec),
    ['Claim', refer('PersistentVolumeClaim', spec.claimRef?.name, spec.claimRef?.namespace)],
    ['Reclaim policy', spec.persistentVolumeReclaimPolicy], ['Path', code((spec.local ?? spec.hostPath)?.path)],
    ['NFS export', spec.nfs && code(`${spec.nfs.server}:${spec.nfs.path}`)],
    ['CSI driver', code(spec.csi?.driver)], ['Volume handle', code(spec.csi?.volumeHandle)],
    ['Nodes', chips(spec.nodeAffinity?.required?.nodeSelectorTerms.map(({ matchExpressions = [], matchFields = [] }) =>
      [...matchExpressions, ...matchFields]
        .map((each) => `${each.key} ${each.operator} ${each.values ?? ''}`).join(', ')))],
  ],
});

const storageClass = (object) => ({
  facts: [
    ['Provisioner', code(object.provisioner)],
    ['Default', object.metadata.annotations?.['storageclass.kubernetes.io/is-default-class'] === 'true' ? 'Yes' : 'No'],
    ['Binding', object.volumeBindingMode], ['Reclaim policy', object.reclaimPolicy],
    ['Expansion', object.allowVolumeExpansion ? 'Allowed' : 'Not allowed'], ['Parameters', pairs(object.parameters)],
  ],
});

export default {
  ConfigMap: configMap, Secret: secret, PersistentVolumeClaim: claim, PersistentVolume: volume,
  [StorageClass]: storageClass,
};
