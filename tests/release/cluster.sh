# Sourced by a stage that runs a temporary cluster, which is deleted when the stage exits.
work=$(mktemp -d /tmp/rk-XXXXXX)
export RAYKUBE_HOME=$work/home RAYKUBE_NAME=release KUBECONFIG=$work/kubeconfig KUBECACHEDIR=$work/cache
PATH=$PWD/.venv/bin:$PATH:$(scripts/client-path kubectl)
trap 'raykube down --all --quiet && rm -rf "$work"' EXIT
