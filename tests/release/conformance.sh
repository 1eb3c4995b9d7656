#!/usr/bin/env bash
# conformance.sh E2E_TEST IMAGE_DIRECTORY: run Kubernetes' conformance tests on a two-node cluster.
# If IMAGE_DIRECTORY is "", the nodes pull the test images. With ginkgo on the PATH, the tests that
# are not marked as serial run in parallel.
set -euo pipefail
. tests/release/cluster.sh
raykube up --nodes 2 --host-files never
[ -z "$2" ] || raykube images load "$2"/*
options=(--no-color --timeout=8h '--focus=\[Conformance\]')
run=("$1" "${options[@]/--/--ginkgo.}")
! command -v ginkgo >/dev/null || run=(ginkgo --procs 8 "${options[@]}" "$1" --)
status=0
"${run[@]}" --kubeconfig "$KUBECONFIG" --provider skeleton || status=$?
# The cluster's logs are deleted on exit, so show what they say about unexpected exceptions.
grep -r -m 3 -B 1 -A 40 '^Traceback' "$RAYKUBE_HOME/$RAYKUBE_NAME/logs" | tail -c 40000 || true
exit "$status"
