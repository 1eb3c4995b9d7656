apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: everything-killed}
spec:
  description: One component of each kind is killed every 20 s.
  # The load deletes pods while no controller replaces them. Some must remain on the killed node.
  load: {pods: 8}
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
