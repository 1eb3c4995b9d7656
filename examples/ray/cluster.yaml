# Ray on machines of your own, and raykube on it. Fill in the addresses, then from a clone of raykube:
#   RAY_UP_enable_autoscaler_v2=0 ray up examples/ray/cluster.yaml   # the newer one counts the head as a worker
#   ray exec examples/ray/cluster.yaml "cat raykube-up.log"
#   ray rsync-down examples/ray/cluster.yaml '~/.kube/config' kubeconfig
cluster_name: raykube
provider:
  type: local
  head_ip: 192.168.0.10
  worker_ips: [192.168.0.11, 192.168.0.12]
auth:
  ssh_user: root                       # for other users, see docs/guides/without-root.md
  ssh_private_key: ~/.ssh/id_ed25519

file_mounts:
  /opt/raykube/source: .
rsync_exclude: [.git, .venv]
setup_commands:
  - apt-get install -y python3-venv nftables haproxy iproute2
  - python3 -m venv /opt/raykube && /opt/raykube/bin/pip install /opt/raykube/source
  - grep -q /opt/raykube ~/.bashrc || echo 'export PATH=/opt/raykube/bin:$PATH' >> ~/.bashrc

head_start_ray_commands:
  - ray stop
  # With its state on disk, Ray's head can restart without restarting the workers.
  - RAY_gcs_storage=rocksdb RAY_gcs_storage_path=$HOME/ray-head ray start --head --port=6379 --autoscaling-config=~/ray_bootstrap_config.yaml
  # This creates the cluster, or resumes it from the workers if the head is new. It waits for them in the background.
  - setsid --fork raykube up --ray-address auto --nodes auto --resume --min-hosts 3 --wait 30m >~/raykube-up.log 2>&1 </dev/null
worker_start_ray_commands:
  - ray stop
  - ray start --address=$RAY_HEAD_IP:6379
