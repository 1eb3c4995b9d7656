"""The feature gates of Kubernetes 1.36, and how raykube handles them.

raykube implements the default value of each gate. A non-default value is either honoured, rejected,
or ignored with a warning if clients cannot observe the difference.
"""

from __future__ import annotations

import difflib
from collections.abc import Mapping
from typing import Literal, NamedTuple


class Gate(NamedTuple):
    scope: Literal["api", "components", "internal", "locked"]
    """What the gate changes: API responses, the behaviour of other components, or only the
    implementation. A locked gate cannot be changed upstream either."""
    stage: Literal["alpha", "beta", "other"]
    default: bool


_NAMES = {
    Gate("api", "alpha", default=False): """
        AllowUnsafeMalformedObjectDeletion CBORServingAndStorage ContainerStopSignals
        CrossNamespaceVolumeDataSource DRAListTypeAttributes DRANodeAllocatableResources
        DRAResourcePoolStatus DRAWorkloadResourceClaims GenericWorkload HPAScaleToZero
        ImageVolumeWithDigest ManifestBasedAdmissionControlConfig MutablePVNodeAffinity
        PodLogsQuerySplitStreams ShardedListAndWatch StorageVersionAPI
        TaintTolerationComparisonOperators TopologyAwareWorkloadScheduling
        UserNamespacesHostNetworkSupport VolumeLimitScaling WorkloadAwarePreemption WorkloadWithJob
    """,
    Gate("api", "beta", default=False): """
        ClusterTrustBundle ClusterTrustBundleProjection CoordinatedLeaderElection
        DRADeviceTaintRules MaxUnavailableStatefulSet PodCertificateRequest SELinuxMount
        StorageVersionMigrator
    """,
    Gate("api", "beta", default=True): """
        APIServerIdentity AllowParsingUserUIDFromCertAuth
        AuthorizePodWebsocketUpgradeCreatePermission CRDObservedGenerationTracking
        ClearingNominatedNodeNameAfterBinding ConstrainedImpersonation ContainerRestartRules
        DRAConsumableCapacity DRADeviceBindingConditions DRADeviceTaints DRAExtendedResource
        DRAPartitionableDevices DRAResourceClaimDeviceStatus
        DRAResourceClaimGranularStatusAuthorization DeploymentReplicaSetTerminatingReplicas EnvFiles
        HPAConfigurableTolerance HostnameOverride InPlacePodLevelResourcesVerticalScaling
        InPlacePodVerticalScalingInitContainers KubeletServiceAccountTokenForCredentialProviders
        MatchLabelKeysInPodTopologySpread MatchLabelKeysInPodTopologySpreadSelectorMerge
        MutablePodResourcesForSuspendedJobs MutableSchedulingDirectivesForSuspendedJobs
        NodeDeclaredFeatures OpenAPIEnums PodDeletionCost PodLevelResources
        PodTopologyLabelsAdmission PortForwardWebsockets RelaxedServiceNameValidation
        RemoteRequestHeaderUID ResourceHealthStatus ResourceHealthStatusMessage
        RestartAllContainersOnContainerExits ServiceAccountNodeAudienceRestriction
        StorageVersionHash StrictIPCIDRValidation
        StructuredAuthenticationConfigurationEgressSelector TokenRequestServiceAccountUIDValidation
        TranslateStreamCloseWebsocketRequests WatchList
    """,
    Gate("api", "other", default=False): """
        AllowInsecureKubeletCertificateSigningRequests KMSv1
    """,
    Gate("api", "other", default=True): """
        DRAPrioritizedList MutatingAdmissionPolicy ServiceCIDRStatusFieldWiping
    """,
    Gate("components", "alpha", default=False): """
        CPUManagerPolicyAlphaOptions CSIVolumeHealth CloudControllerManagerWebhook GangScheduling
        InPlacePodVerticalScalingExclusiveCPUs InPlacePodVerticalScalingExclusiveMemory MemoryQoS
        PersistentVolumeClaimUnusedSinceTime PodLevelResourceManagers PodsAPI QOSReserved
        ReduceDefaultCrashLoopBackOffDecay RuntimeClassInImageCriAPI StorageCapacityScoring
        TopologyManagerPolicyAlphaOptions
    """,
    Gate("components", "beta", default=True): """
        CPUManagerPolicyBetaOptions ContainerCheckpoint DRASchedulerFilterTimeout
        GracefulNodeShutdown GracefulNodeShutdownBasedOnPodPriority KubeletCrashLoopBackOffMax
        KubeletEnsureSecretPulledImages KubeletSeparateDiskGC NominatedNodeNameForExpectation
        PodReadyToStartContainersCondition PreventStaticPodAPIReferences ReloadKubeletClientCAFile
        ReloadKubeletServerCertificateFile RotateKubeletServerCertificate
        StatefulSetSemanticRevisionComparison TopologyManagerPolicyBetaOptions
    """,
    Gate("components", "other", default=False): """
        AllowDNSOnlyNodeCSR ChangeContainerStatusOnKubeletRestart KubeletRegistrationGetOnExistsOnly
    """,
    Gate("components", "other", default=True): """
        AllowServiceExternalIPs CPUCFSQuotaPeriod DisableCPUQuotaWithExclusiveCPUs
        KubeletPodResourcesListUseActivePods
    """,
    Gate("internal", "alpha", default=False): """
        APIServingWithRoutine CRIListStreaming ClientsAllowCBOR ClientsPreferCBOR
        CloudControllerManagerWatchBasedRoutesReconciliation
        ControllerManagerReleaseLeaderElectionLockOnExit EventedPLEG KubeletInUserNamespace
        LoggingAlphaOptions NativeHistograms PodAndContainerStatsFromCRI WindowsCPUAndMemoryAffinity
    """,
    Gate("internal", "beta", default=False): """
        ConcurrentWatchObjectDecode LocalStorageCapacityIsolationFSQuotaMonitoring
        SchedulerAsyncAPICalls
    """,
    Gate("internal", "beta", default=True): """
        APIResponseCompression AtomicFIFO ClientsAllowCARotation ClientsAllowTLSCacheGC
        ComponentFlagz ComponentStatusz ContextualLogging DeclarativeValidationBeta
        DetectCacheInconsistency ExtendWebSocketsToKubelet InOrderInformersBatchProcess
        InformerResourceVersion ListFromCacheSnapshot LoggingBetaOptions OpportunisticBatching
        PLEGOnDemandRelist SchedulerAsyncPreemption SchedulerPopFromBackoffQ
        SizeBasedListCostEstimate StaleControllerConsistencyDaemonSet StaleControllerConsistencyJob
        StaleControllerConsistencyReplicaSet StaleControllerConsistencyStatefulSet
        StructuredAuthenticationConfigurationJWKSMetrics UnauthenticatedHTTP2DOSMitigation
        UnknownVersionInteroperabilityProxy UnlockWhileProcessingFIFO
        WatchCacheInitializationPostStartHook WatchListClient WindowsGracefulNodeShutdown
    """,
    Gate("internal", "other", default=False): """
        DeclarativeValidationTakeover WindowsHostNetwork
    """,
    Gate("internal", "other", default=True): """
        StorageNamespaceIndex
    """,
    Gate("locked", "other", default=False): """
        AllowOverwriteTerminationGracePeriodSeconds GitRepoVolumeDriver SeparateCacheWatchRPC
    """,
    Gate("locked", "other", default=True): """
        APIServerTracing AggregatedDiscoveryRemoveBetaType AnonymousAuthConfigurableEndpoints
        AnyVolumeDataSource AuthorizeNodeWithSelectors AuthorizeWithSelectors BtreeWatchCache
        CPUManagerPolicyOptions CRDValidationRatcheting CSIServiceAccountTokenSecrets
        ConsistentListFromCache CustomResourceFieldSelectors DRAAdminAccess DeclarativeValidation
        DisableAllocatorDualWrite DisableNodeKubeProxyVersion DynamicResourceAllocation
        ExecProbeTimeout ExternalServiceAccountTokenSigner ImageMaximumGCAge ImageVolume
        InOrderInformers InPlacePodVerticalScaling JobBackoffLimitPerIndex JobManagedBy
        JobPodReplacementPolicy JobSuccessPolicy KubeletCgroupDriverFromCRI KubeletFineGrainedAuthz
        KubeletPSI KubeletPodResourcesDynamicResources KubeletPodResourcesGet KubeletTracing
        LogarithmicScaleDown MatchLabelKeysInPodAffinity MultiCIDRServiceAllocator
        MutableCSINodeAllocatableCount NFTablesProxyMode NodeInclusionPolicyInPodTopologySpread
        NodeLogQuery NodeSwap OrderedNamespaceDeletion PodLifecycleSleepAction
        PodLifecycleSleepActionAllowZero PodObservedGenerationTracking PodSchedulingReadiness
        PreferSameTrafficDistribution ProcMountType RecoverVolumeExpansionFailure
        RecursiveReadOnlyMounts RelaxedDNSSearchValidation RelaxedEnvironmentVariableValidation
        ResilientWatchCacheInitialization RetryGenerateName SELinuxChangePolicy
        SELinuxMountReadWriteOncePod SchedulerQueueingHints SeparateTaintEvictionController
        ServiceAccountTokenJTI ServiceAccountTokenNodeBinding
        ServiceAccountTokenNodeBindingValidation ServiceAccountTokenPodNodeInfo SidecarContainers
        StreamingCollectionEncodingToJSON StreamingCollectionEncodingToProtobuf
        StructuredAuthenticationConfiguration SupplementalGroupsPolicy SystemdWatchdog
        TopologyManagerPolicyOptions UserNamespacesSupport VolumeAttributesClass WinDSR WinOverlay
    """,
}
GATES: Mapping[str, Gate] = {name: gate for gate, names in _NAMES.items() for name in names.split()}
_STAGE_SWITCHES = {"AllAlpha": "alpha", "AllBeta": "beta"}
_ADMISSION_PLUGINS = {
    "MutatingAdmissionPolicy": "MutatingAdmissionPolicy",
    "PodTopologyLabelsAdmission": "PodTopologyLabels",
}
"""Gates that are honoured by disabling an admission plugin."""
_SWITCHABLE = frozenset({"MaxUnavailableStatefulSet"})
"""Gates that `gated_fields` honours with either value."""
_MAX_NAMED = 8


def parse(text: str) -> dict[str, bool]:
    """Parse the value of `--feature-gates`, such as `A=true,B=false`. Raises ValueError."""
    gates = {}
    for entry in filter(None, map(str.strip, text.split(","))):
        name, _, value = map(str.strip, entry.partition("="))
        gates[name] = parse_bool(value, f"feature gate {name}")
    return gates


def parse_bool(text: str, subject: str) -> bool:
    """Parse a boolean in any spelling that Go's flags accept. Raises ValueError."""
    if text in ("1", "t", "T", "true", "True", "TRUE"):
        return True
    if text in ("0", "f", "F", "false", "False", "FALSE"):
        return False
    raise ValueError(f"{subject}: expected =true or =false, found {text!r}")


def check(gates: Mapping[str, bool], *, whole_cluster: bool) -> list[str]:
    """Return a warning for each gate that is ignored. Raises ValueError for unsupported values.

    Set `whole_cluster` to false if only an API server runs, so that gates of other components are
    irrelevant.
    """
    warnings, unsupported = [], []
    for name, value in _changed(gates).items():
        scope, setting = GATES[name].scope, f"{name}={str(value).lower()}"
        if scope == "locked":
            text = f"cannot set feature gate {setting}: Kubernetes 1.36 has locked the gate"
            raise ValueError(f"{text}; remove the setting")
        if name in _ADMISSION_PLUGINS or name in _SWITCHABLE:
            continue
        if scope == "internal":
            warnings.append(f"ignoring feature gate {setting}: it tunes upstream's implementation")
        elif scope == "components" and not whole_cluster:
            warnings.append(f"ignoring feature gate {setting}: it does not affect the API server")
        else:
            unsupported.append(setting)
    if unsupported:
        more = len(unsupported) - _MAX_NAMED
        named = ", ".join(unsupported[:_MAX_NAMED]) + (f" and {more} more" if more > 0 else "")
        raise ValueError(
            f"unsupported feature gates: {named}. raykube implements only their default values, "
            "and ignoring them would change results; remove them"
        )
    return warnings


def disabled_admission_plugins(gates: Mapping[str, bool]) -> set[str]:
    """Return the admission plugins that the gates turn off."""
    return {_ADMISSION_PLUGINS[name] for name in _changed(gates) if name in _ADMISSION_PLUGINS}


def _changed(gates: Mapping[str, bool]) -> dict[str, bool]:
    """Return the gates that differ from their defaults, with AllAlpha and AllBeta expanded."""
    values: dict[str, bool] = {}
    for name, value in gates.items():
        if not isinstance(value, bool):
            raise ValueError(f"feature gate {name}: expected true or false, found {value!r}")
        if name in _STAGE_SWITCHES:
            stage = _STAGE_SWITCHES[name]
            values = {each: value for each, gate in GATES.items() if gate.stage == stage} | values
        elif name in GATES:
            values[name] = value
        else:
            near = difflib.get_close_matches(name, GATES, n=1, cutoff=0.85)
            hint = f"did you mean {near[0]}?" if near else "Kubernetes 1.36 has no such gate"
            raise ValueError(f"unrecognized feature gate: {name}; {hint}")
    return {name: value for name, value in values.items() if value != GATES[name].default}
