# Objects for `odd_fields.py`, with the references and numbers that the comparison's samples lack.
v1/*/pods:
  spec:
    serviceAccountName: default
    schedulerName: default-scheduler
    priorityClassName: system-node-critical
    subdomain: web
    terminationGracePeriodSeconds: 5
    imagePullSecrets: [{name: a}]
    resourceClaims: [{name: a, resourceClaimName: a}, {name: b, resourceClaimTemplateName: b}]
    volumes:
    - {name: a, persistentVolumeClaim: {claimName: a}}
    - {name: b, secret: {secretName: a}}
    - name: c
      ephemeral: {volumeClaimTemplate: {spec: &claim {storageClassName: a, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1}}}}}
    containers: &containers [{name: c, image: i, resources: {requests: {cpu: 1, memory: 1}}}]
apps/v1/*/deployments:
  spec:
    <<: &workload
      minReadySeconds: 1
      revisionHistoryLimit: 1
      selector: {matchLabels: {app: a}}
      template: {metadata: {labels: {app: a}}, spec: {nodeName: a, containers: *containers}}
    progressDeadlineSeconds: 9
    strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 1}}
apps/v1/*/statefulsets:
  spec: {<<: *workload, updateStrategy: {rollingUpdate: {partition: 1}}, volumeClaimTemplates: [{metadata: {name: a}, spec: *claim}]}
batch/v1/*/jobs:
  spec: &job
    {backoffLimit: 1, activeDeadlineSeconds: 9, ttlSecondsAfterFinished: 1, template: {spec: {restartPolicy: Never, containers: *containers}}}
batch/v1/*/cronjobs: {spec: {schedule: "@hourly", startingDeadlineSeconds: 1, failedJobsHistoryLimit: 1, jobTemplate: {spec: *job}}}
v1/*/persistentvolumeclaims:
  metadata: {annotations: {volume.kubernetes.io/selected-node: a}}
  spec: {<<: *claim, volumeName: a, volumeAttributesClassName: a}
v1/persistentvolumes:
  spec: {capacity: {storage: 1}, accessModes: [ReadWriteOnce], hostPath: {path: /a}, claimRef: {namespace: compared, name: a, uid: a}}
v1/*/secrets: {metadata: {annotations: {kubernetes.io/service-account.name: default}}, type: kubernetes.io/service-account-token}
v1/*/serviceaccounts: {secrets: [{name: a}]}
v1/*/endpoints: {subsets: [{addresses: [{ip: 192.0.2.7, nodeName: a, targetRef: {kind: Pod, namespace: compared, name: a}}]}]}
networking.k8s.io/v1/*/ingresses:
  metadata: {annotations: {nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret: a}}
  spec: {ingressClassName: martlet, defaultBackend: {service: {name: a, port: {name: a}}}}
autoscaling/v2/*/horizontalpodautoscalers:
  spec:
    maxReplicas: 2
    scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: reference}
    metrics:
    - {type: External, external: {metric: {name: a, selector: {matchLabels: {a: b}}}, target: {type: Value, value: 1}}}
    - {type: Pods, pods: {metric: {name: a}, target: {type: AverageValue, averageValue: 1}}}
    - {type: Object, object: {metric: {name: a}, describedObject: {apiVersion: v1, kind: Service, name: a}, target: {type: Value, value: 1}}}
