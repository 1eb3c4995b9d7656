# Both schedulers run with these profiles.
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
podMaxBackoffSeconds: 1
profiles:
- schedulerName: default-scheduler
- schedulerName: packing
  plugins:
    preFilter: {enabled: [{name: NodeResourcesFit}]}
    score: {enabled: [{name: ImageLocality, weight: 3}]}
  pluginConfig:
  - name: NodeResourcesFit
    args:
      ignoredResources: [cpu, example.com/license]
      scoringStrategy:
        type: MostAllocated
        resources: [{name: cpu, weight: 3}, {name: memory}, {name: pods}, {name: example.com/gpu, weight: 2}]
  - name: InterPodAffinity
    args: {hardPodAffinityWeight: 20, ignorePreferredTermsOfExistingPods: true}
  - name: PodTopologySpread
    args:
      defaultingType: List
      defaultConstraints:
      - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule}
      - {maxSkew: 2, topologyKey: disk, whenUnsatisfiable: ScheduleAnyway}
- schedulerName: ratio
  pluginConfig:
  - name: NodeResourcesFit
    args:
      scoringStrategy:
        type: RequestedToCapacityRatio
        resources: [{name: example.com/gpu, weight: 20}, {name: cpu}, {name: ephemeral-storage, weight: 2}]
        requestedToCapacityRatio:
          shape: [{utilization: 10, score: 0}, {utilization: 70, score: 10}, {utilization: 100, score: 3}]
  - name: NodeResourcesBalancedAllocation
    args:
      resources: [{name: cpu}, {name: memory}, {name: ephemeral-storage}, {name: example.com/gpu}]
  - name: NodeAffinity
    args:
      addedAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: rank, operator: NotIn, values: ["4"]}]}]
        preferredDuringSchedulingIgnoredDuringExecution:
        - {weight: 10, preference: {matchExpressions: [{key: disk, operator: Exists}]}}
