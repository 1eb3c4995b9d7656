"""The reason codes with which a kubelet refuses a fault: see `ActorError.failure_reason`."""

NOT_RUNNING = "ContainerNotRunning"
NOT_PREPARED = "VolumeNotPrepared"
