"""Every name by which an older release refers to this code.

After a new version is installed, a cluster's processes keep running the old one until
`raykube upgrade`, and Ray and the cluster's directory keep their records of it. Before moving or
renaming anything that is listed here, add it to `MOVED` or leave a module at the old place.
"""

MOVED = {
    "cluster.chaos.controller:ExperimentController": (
        "cluster.lab.chaos.controller:ExperimentController"
    ),
    "cluster.cli.leaving:elsewhere": "cluster.lifecycle.hosts.host_cleanup:remove_cluster",
    "cluster.cli.lifecycle.host_cleanup:remove_cluster": (
        "cluster.lifecycle.hosts.host_cleanup:remove_cluster"
    ),
    "cluster.compose.standby:Standby": "cluster.lifecycle.standby:Standby",
    "cluster.stress.remote_watchers:Watchers": "cluster.lab.stress.remote_watchers:Watchers",
}
"""The current name of each former one. `actors.component.call` looks names up here."""

CALLED = (
    "actors.hosts.ray_autoscaling:is_enabled_on_head",
    "actors.hosts.ray_hosts:RayHosts",
    "actors.injection.process_faults:resume",
    "actors.ports:reserve",
    "cluster.apiserver.server:ApiServer",
    "cluster.cloud.manager:CloudControllerManager",
    "cluster.cloud.providers.aws.csi_controller:EbsController",
    "cluster.cloud.providers.aws.csi_node:EbsNode",
    "cluster.compose.backups:ScheduledBackups",
    "cluster.compose.term_record:exchange",
    "cluster.controllers.manager:ControllerManager",
    "cluster.dns.server:DnsServer",
    "cluster.ingress.server:IngressProxy",
    "cluster.kubelet.kubelet:Kubelet",
    "cluster.kubelet.network.availability:why_not",
    "cluster.kubelet.network.overlay:Overlay",
    "cluster.kubelet.runtimes.reap:cut_power",
    "cluster.kubelet.runtimes.reap:halt",
    "cluster.kubelet.runtimes.reap:reap",
    "cluster.kubelet.simulated.fleet:Fleet",
    "cluster.lab.chaos.controller:ExperimentController",
    "cluster.lab.stress.generator_socket:forward",
    "cluster.lab.stress.remote_generators:GeneratorServer",
    "cluster.lab.stress.remote_watchers:Watchers",
    "cluster.lifecycle.hosts.host_cleanup:end_pods",
    "cluster.lifecycle.hosts.host_cleanup:remove_cluster",
    "cluster.lifecycle.hosts.host_cleanup:remove_nodes",
    "cluster.lifecycle.hosts.placement_review:review",
    "cluster.lifecycle.standby:Standby",
    "cluster.metrics.server:MetricsServer",
    "cluster.proxy.policies.server:NetworkPolicies",
    "cluster.proxy.server:Proxy",
    "cluster.proxy.translated.router:Router",
    "cluster.rootless.networks:of_control_plane",
    "cluster.rootless.networks:of_node",
    "cluster.rootless.node:NodeUplink",
    "cluster.rootless.node:call_inside",
    "cluster.rootless.node:launcher",
    "cluster.scheduler.scheduler:Scheduler",
    "cluster.translation.network:for_actor",
    "cluster.translation.node_network:for_actor",
    "raftstore.gateway.server:Gateway",
    "raftstore.member:Member",
)
"""Names in actor specs and in calls to other hosts. These can move, with an entry in `MOVED`."""

FIXED = (
    # Ray's records and the messages between actors of different releases are pickles.
    "actors.component:ActorSpec",
    "actors.component:ComponentSpec",
    "actors.component:Health",
    "actors.hosts.ray:ActorShell",
    "actors.hosts.ray:Plan",
    "actors.hosts.ray:SupervisorShell",
    "actors.hosts.ray:_call_by_name",
    "actors.hosts.ray_calls:_call_by_name",
    "actors.hosts.ray_process:Place",
    "actors.hosts.ray_process:end_here",
    "actors.hosts.ray_process:own_place",
    "actors.hosts.ray_shell:ActorShell",
    "actors.hosts.ray_supervisor:Plan",
    "actors.hosts.ray_supervisor:SupervisorShell",
    # A running process of an older release imports these at their first use.
    "actors.hosts.ray_owners:Owners",
    "actors.hosts.ray_ports:RayPorts",
    "actors.hosts.ray_reservations:Demand",
    "actors.hosts.ray_reservations:HostReservations",
    "actors.hosts.ray_takeover",
    "cluster.cloud.providers.local",
    # A running raylet has these in its command line or environment.
    "actors.hosts.ray_cloud_probe:give_own_home",
    "actors.hosts.ray_lean:apply",
    "actors.hosts.ray_worker",
    "actors.hosts.ray_zygote",
    # Older processes and scripts start these as programs.
    "actors.hosts.child:main",
    "cluster.engine.images.editing.layer_process:main",
    "cluster.envtest",
    "cluster.kubelet.images.unpacker:main",
    "cluster.kubelet.runtimes.helpers.enter:main",
    "cluster.kubelet.runtimes.helpers.launcher:main",
    "cluster.kubelet.runtimes.helpers.proot_entry:main",
    "cluster.kubelet.runtimes.helpers.session:main",
    "cluster.kubelet.runtimes.helpers.tracing.availability:main",
    "cluster.rootless.node:_call",
    "cluster.rootless.uplink_server:main",
)
"""Names that Python's own import resolves, without `MOVED`. Each needs a module on disk."""


def current(name: str) -> str:
    return MOVED.get(name, name)
