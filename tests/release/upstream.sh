#!/usr/bin/env bash
# upstream.sh SUITE EXECUTABLE IMAGE_DIRECTORY REGISTRIES [GINKGO_OPTION...]: run one of Kubernetes'
# suites on a temporary cluster. SUITE is conformance, node, e2e, e2e-network or e2e-host. If
# IMAGE_DIRECTORY is "", the nodes pull the test images. REGISTRIES is a file for
# `raykube up --registries`, or "".
# With ginkgo on the PATH, the tests that are not marked as serial run in parallel.
# With RELEASE_RESULTS, the version and the reports of e2e.test go to $RELEASE_RESULTS/SUITE.
set -euo pipefail
if [[ $1 = e2e* ]]; then
  # Storage tests enter the mount namespace of PID 1, and their CSI drivers need shared mounts.
  [ $$ = 1 ] || exec unshare --pid --fork --mount-proc "$0" "$@"
  mount --make-rshared /
fi
suite=$1 executable=$2 images=$3 registries=$4
shift 4
. tests/release/cluster.sh
up=(raykube up --host-files never ${registries:+--registries "$registries"})
options=(--no-color --timeout=8h)
arguments=(--kubeconfig "$KUBECONFIG" --provider skeleton)
whole_host='Mount propagation'
touch "$work/not-run.tsv"
case $suite in
conformance)
  "${up[@]}" --nodes 2
  options+=('--focus=\[Conformance\]')
  ;;
node)
  # These tests assign their pods to one node, and authenticate only with a token.
  "${up[@]}" --nodes 1
  kubectl create serviceaccount tests
  kubectl create clusterrolebinding tests --clusterrole cluster-admin --serviceaccount default:tests
  arguments+=(--node-name node-0 --bearer-token "$(kubectl create token tests --duration 8h)")
  arguments+=(--dns-domain cluster.local)  # In this suite, the default is empty.
  options+=('--label-filter=!Serial')
  ;;
e2e-host)
  # This test enters the host's mount namespace, where only one node can own /var/lib/kubelet.
  "${up[@]}" --nodes 1
  ln -sT "$RAYKUBE_HOME/$RAYKUBE_NAME/nodes/node-0" /var/lib/kubelet
  options+=("--focus=$whole_host")
  ;;
e2e | e2e-network)
  # These tests need nodes with separate networks. The others run in the default configuration.
  separate='internalTrafficPolicy=Local.*hostNetwork|endpoints using hostNetwork|CLOSE_WAIT'
  separate+='|when ExternalTrafficPolicy changes|externalTrafficPolicy=Local for type=NodePort'
  if [ "$suite" = e2e ]; then
    options+=("--skip=$separate|$whole_host")
  else
    options+=("--focus=$separate")
    up+=(--node-network own)
  fi
  cat >"$work/kubelet.yaml" <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
ociHandlers: {test-handler: [runc]}  # The tests of RuntimeClasses expect this handler.
EOF
  up+=(--kubelet-config "$work/kubelet.yaml")
  # A test copies kubectl into a pod, where a symbolic link would have no target.
  cp --dereference "$(command -v kubectl)" "$work/kubectl"
  arguments+=(--kubectl-path "$work/kubectl")
  arguments+=(--num-nodes 3)  # Otherwise the tests that need several nodes skip themselves.
  "${up[@]}" --nodes 3 --node-label=topology.kubernetes.io/zone={a@node-0,b@node-1,c@node-2}
  # This is kind's filter, without the conformance tests and those that need SSH or a cloud.
  options+=('--label-filter=Feature: isEmpty && !Slow && !Disruptive && !Flaky && !Conformance')
  options+=('--skip=Provider:|SSH|crictl')
  options+=('--skip=OCPFeatureGate:')  # Only OpenShift's build of the suite has these tests.
  PYTHONPATH=tests python -P -m release.upstream_needs >"$work/not-run.tsv"
  ;;
*)
  echo "unknown suite $suite: choose conformance, node, e2e, e2e-network or e2e-host" >&2
  exit 2
  ;;
esac
[ -z "$images" ] || raykube images load "$images"/*
options+=("$@")
if [[ -n ${RELEASE_RESULTS:-} && $suite != node ]]; then
  reports=$RELEASE_RESULTS/$suite
  mkdir -p "$reports"
  rm -f "$reports/junit_01.xml"  # A run that crashes must not leave an earlier run's report.
  { "$executable" --version | tail -1; sha256sum <"$executable" | cut -d' ' -f1; } >"$reports/executable"
  # The real run's report does not say which filter has excluded a test, so list the selected tests.
  "$executable" "${options[@]/--/--ginkgo.}" --ginkgo.dry-run "${arguments[@]}" \
    --report-dir "$reports" --report-prefix selected_ >/dev/null
  cp "$work/not-run.tsv" "$reports"
  arguments+=(--report-dir "$reports" --disable-log-dump)
fi
while IFS=$'\t' read -r pattern reason; do
  echo "Not running the tests that match $pattern, because $reason"
  options+=("--skip=$pattern")
done <"$work/not-run.tsv"
run=("$executable" "${options[@]/--/--ginkgo.}")
! command -v ginkgo >/dev/null || run=(ginkgo --procs 8 "${options[@]}" "$executable" --)
status=0
"${run[@]}" "${arguments[@]}" || status=$?
[ "$suite" != e2e-host ] || rm /var/lib/kubelet
# The cluster's logs are deleted on exit, so show what they say about unexpected exceptions.
grep -r -m 3 -B 1 -A 40 '^Traceback' "$RAYKUBE_HOME/$RAYKUBE_NAME/logs" | tail -c 40000 || true
exit "$status"
