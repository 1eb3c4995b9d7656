"""The container engine, which pulls images and runs containers without a daemon.

The engine does containerd's job, and knows nothing of the API server, restart policies or probes.
`runtime.ProcessRuntime` implements `interface`, as the kubelet's clients for CRI and Docker do.
A package imports only the packages below it:

    runtime      starts, tracks and removes the containers of one node
    containers   operations on a container: launching, exec, measuring and killing
    bundles      turns a container's spec into an OCI bundle
    sandboxes    the namespaces and directories that the containers of a pod share
    images       the image store, registries and unpacked layers
    cgroups      creates, limits and reads cgroups
    records      the containers' state on disk
    interface    the types and protocols of all container runtimes
    shim         the processes that outlive the kubelet: one per container and per exec command
    executors    run a bundle with runc, with namespaces, under the tracer or under proot
    tracing      emulates paths and users where the host has no namespaces or only one ID
    system       Linux system calls and facts about the host

The last four run in `python -I -S`, so they cannot import installed libraries.
"""
