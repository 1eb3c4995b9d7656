apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: everything-killed}
spec:
  description: One component of each kind is killed every 20 s.
  load: {pods: 4}
  faults:
  - action: Kill
    target: {kind: store, leader: true}
    after: 5s
    every: 20s
    for: 0s
  - action: Kill
    target: {kind: api-server}
    after: 6s
    every: 20s
    for: 0s
  - action: Kill
    target: {kind: scheduler, leader: true}
    after: 7s
    every: 20s
    for: 0s
  - action: Kill
    target: {kind: controller-manager, leader: true}
    after: 8s
    every: 20s
    for: 0s
  - action: Kill
    target: {kind: node}
    after: 9s
    every: 20s
    for: 0s
