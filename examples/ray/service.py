import urllib.request

import ray

import raykube


@ray.remote(retry_exceptions=True)
def fetch(kube: raykube.Cluster) -> str:
    host, port = kube.service_address("web", namespace="shop")
    return urllib.request.urlopen(f"http://{host}:{port}/").read().decode()


ray.init()
kube = raykube.up(name="example", nodes="auto")
try:
    kube.apply("examples/shop/shop.yaml")
    kube.wait_ready("deployment", "web", "shop")
    print(ray.get(fetch.options(runtime_env=raykube.runtime_env()).remote(kube)))
finally:
    kube.down()
