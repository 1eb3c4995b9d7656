#!/usr/bin/env bash
# install.sh wheel|git|uv-tool: install the current commit in a new environment, and serve its guestbook.
set -euo pipefail
. tests/release/cluster.sh
source="git+file://$PWD@$(git rev-parse HEAD)"
examples=$(git ls-files examples)
python -m venv --without-pip "$work/venv"
"$work/venv/bin/python" scripts/install-pip
cd "$work"
PATH=$work/venv/bin:$PATH
if [ "$1" != git ]; then
  pip wheel --quiet --no-deps "$source"
  source=$(echo "$work"/raykube-*.whl)
fi
page=/api/v1/namespaces/default/services/guestbook:8080/proxy/

with_pip() {
  pip install --quiet "$source"
  cd venv/share/raykube
  xargs ls <<<"$examples" >/dev/null
  "$work/venv/bin/raykube" up --host-files always
  kubectl apply -f examples/guestbook/guestbook.yaml
  kubectl rollout status deployment --timeout 5m
  kubectl get --raw $page | grep guestbook-backend
}

with_uv_tool() {
  pip install --quiet uv
  export UV_TOOL_DIR=$work/tools UV_TOOL_BIN_DIR=$work/bin XDG_DATA_HOME=$work/data
  # The new PATH has the system's programs, except for those that the installation must provide.
  mkdir bin
  ln -s /usr/bin/* bin
  rm -f bin/{kubectl,helm,raykube,pip*}
  ln -sf "$work/venv/bin/uv" bin
  PATH=$work/bin
  TMPDIR=$work uv tool install --quiet --python "$work/venv/bin/python" "$source"
  rm "$source"

  url=$(raykube demo | sed -n 's/^Open //p')
  fetch='import sys, urllib.request; print(urllib.request.urlopen(sys.argv[1], timeout=60).read().decode())'
  no_proxy='*' venv/bin/python -c "$fetch" "$url" | grep guestbook-backend
  raykube kubectl get --raw $page | grep guestbook-backend
  raykube helm list
  ls data/raykube/clients-*/{kubectl,helm}
  raykube examples
  xargs ls <<<"$examples" >/dev/null
  raykube install-extras io-faults
  uv pip show --python tools/raykube/bin/python mfusepy
}

if [ "$1" = uv-tool ]; then with_uv_tool; else with_pip; fi
