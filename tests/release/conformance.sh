#!/usr/bin/env bash
# conformance.sh E2E_TEST IMAGE_DIRECTORY: run Kubernetes' conformance tests on a two-node cluster.
# If IMAGE_DIRECTORY is "", the nodes pull the test images.
set -euo pipefail
. tests/release/cluster.sh
raykube up --nodes 2 --host-files never
[ -z "$2" ] || raykube images load "$2"/*
"$1" --kubeconfig "$KUBECONFIG" --provider skeleton --ginkgo.focus '\[Conformance\]' \
  --ginkgo.no-color --ginkgo.timeout 8h
