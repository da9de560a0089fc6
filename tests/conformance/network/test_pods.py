"""Connections to pods, from pods and from nodes."""
import pytest

from harness import case
from host_programs import host_pod
from network.servers import until_answers, until_udp_answers, web_and_udp_pod, web_pod


@pytest.mark.parametrize(
    "from_node",
    [
        pytest.param(False, marks=[case("Networking, intra pod http"), case("Networking, intra pod udp")]),
        pytest.param(True, marks=case("Networking, intra pod http, from node")),
    ],
)
def test_a_client_reaches_the_pods_of_all_nodes_by_http_and_udp(pods, nodes, from_node):
    servers = [pods.start(web_and_udp_pod(f"on-{node}", nodeSelector={"kubernetes.io/hostname": node})) for node in nodes]
    pods.start(host_pod("client", hostNetwork=from_node))
    for server in servers:
        name, address = server["metadata"]["name"], server["status"]["podIP"]
        until_answers(pods, f"{address}:8080", [name])
        until_udp_answers(pods, address, 8081, name)


def test_pods_share_a_host_port_at_other_addresses_and_protocols(pods, nodes):
    on_node = {"nodeSelector": {"kubernetes.io/hostname": nodes[1]}}
    address = pods.start(host_pod("client", hostNetwork=True, **on_node))["status"]["hostIP"]

    def host_port(port, host, protocol):
        return {"ports": [{"containerPort": port, "hostPort": 24323, "hostIP": host, "protocol": protocol}]}

    pods.start(web_pod("loopback", container=host_port(8080, "127.0.0.1", "TCP"), **on_node))
    pods.start(web_pod("tcp", container=host_port(8080, address, "TCP"), **on_node))
    pods.start(web_and_udp_pod("udp", host_port(8081, address, "UDP"), **on_node))
    until_answers(pods, f"{address}:24323", ["tcp"])
    until_udp_answers(pods, address, 24323, "udp")
    until_answers(pods, "127.0.0.1:24323", ["loopback"])
    pods.delete("loopback")
    pods.delete("tcp")
    pods.start(web_pod("everywhere", container=host_port(8080, "", "TCP"), **on_node))
    for host in (address, "127.0.0.1"):
        until_answers(pods, f"{host}:24323", ["everywhere"])
