# A queue with three replicas tolerates the loss of one pod, however many pods there are.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "warren.fullname" . | quote }}
  labels: {{ include "warren.labels" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "warren.labels" . }}
