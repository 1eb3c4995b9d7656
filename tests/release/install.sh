#!/usr/bin/env bash
# install.sh wheel|git: install the current commit in a new environment, and serve its guestbook.
set -euo pipefail
. tests/release/cluster.sh
source="git+file://$PWD@$(git rev-parse HEAD)"
examples=$(git ls-files examples)
python -m venv "$work/venv"
cd "$work"
PATH=$work/venv/bin:$PATH
if [ "$1" = wheel ]; then
  pip wheel --quiet --no-deps "$source"
  source=$(echo "$work"/raykube-*.whl)
fi
pip install --quiet "$source"
cd venv/share/raykube
xargs ls <<<"$examples" >/dev/null
"$work/venv/bin/raykube" up --host-files always
kubectl apply -f examples/guestbook/guestbook.yaml
kubectl rollout status deployment --timeout 5m
kubectl get --raw /api/v1/namespaces/default/services/guestbook:8080/proxy/ | grep guestbook-backend
