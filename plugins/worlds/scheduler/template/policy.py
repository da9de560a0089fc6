"""The decisions of the plugin `policy-name`."""

from collections import Counter

from componentize_py_types import Err
from wit.exports.sampan import scheduler_v0_2 as exports
from wit.imports.sampan.scheduler_v0_2 import types

import log

SUMMARY = "The node with the most free memory."

# A call ends after this many evaluations of nodes, well within its 200 ms. The server calls again for the other pods.
EVALUATIONS = 1000

SHORT_OF: dict[str, types.Rule] = {
    "pods": types.Rule_Pods(),
    "cpu": types.Rule_Cpu(),
    "memory": types.Rule_Memory(),
    "storage": types.Rule_EphemeralStorage(),
}


def requests_of(pod: types.PodClass) -> dict[str | int, int]:
    """Returns amounts by resource. The key of an extended resource is its symbol."""
    amounts: dict[str | int, int] = {"pods": 1, "cpu": pod.requests.milli_cpu, "memory": pod.requests.memory}
    return amounts | {"storage": pod.requests.ephemeral_storage} | {one.name: one.amount for one in pod.extended}


class Node:
    """A node with its pods."""

    def __init__(self, spec: types.Node, pods: dict[int, types.PodClass]) -> None:
        self.spec, self.pods = spec, pods
        self.labels = {label.key: label.value for label in spec.labels}
        has = spec.allocatable
        self.free: Counter[str | int] = Counter({one.name: one.amount for one in spec.extended})
        self.free.update({"pods": spec.pods, "cpu": has.milli_cpu, "memory": has.memory})
        self.free["storage"] = has.ephemeral_storage
        for pod in pods.values():
            self.free.subtract(requests_of(pod))


def score(pod: types.PodClass, node: Node) -> int:
    """The feasible node with the highest score wins; among equals, the one with the lowest number."""
    return node.free["memory"]


@exports.policy.guest
@log.exceptions
class Policy(exports.Policy):
    """Applies Kubernetes' rules between a pod and a node. It ignores rules between pods, and preempts no pod."""

    def __init__(self) -> None:
        self.revision = 0
        self.texts: dict[int, str] = {}
        self.classes: dict[int, types.PodClass] = {}
        self.nodes: dict[int, Node] = {}
        self.node_of: dict[int, int] = {}

    def sync(self, base: int, next: int, changes: types.Changes) -> None:
        if base == 0:
            self.texts, self.classes, self.nodes, self.node_of = {}, {}, {}, {}
        elif base != self.revision:
            raise Err(f"the mirror is at {self.revision}, not at {base}")
        self.texts.update((named.symbol, named.text) for named in changes.symbols)
        changed = any(one.id in self.classes for one in changes.classes)
        self.classes.update((one.id, one) for one in changes.classes)
        for number, node in self.nodes.items() if changed else ():
            self.nodes[number] = Node(node.spec, {pod: self.classes[of.id] for pod, of in node.pods.items()})
        for number in changes.nodes_gone:
            for pod in self.nodes.pop(number).pods if number in self.nodes else ():
                del self.node_of[pod]
        for spec in changes.nodes:
            self.nodes[spec.id] = Node(spec, self.nodes[spec.id].pods if spec.id in self.nodes else {})
        for pod in changes.released:
            self._release(pod)
        for bound in changes.bound:
            if bound.node not in self.nodes or bound.class_ not in self.classes:
                raise Err(f"pod {bound.pod} has an unknown node or class")
            self._bind(bound.pod, bound.class_, bound.node)
        for number in changes.classes_gone:
            self.classes.pop(number, None)
        self.revision = next

    def place(self, pods: list[types.Pod], groups: list[types.PodGroup]) -> types.Placement:
        answer = types.Placement(nodes=[], unplaced=[], refusals=[])
        starts = {group.first: group for group in groups if group.count}
        while (first := len(answer.nodes)) < len(pods) and first * len(self.nodes) < EVALUATIONS:
            group = starts.get(first, types.PodGroup(first, count=1, least=0))
            members = pods[first : first + group.count]
            results = [self._place_one(pod) for pod in members]
            is_enough = sum(result.node != 0 for result in results) >= group.least
            for pod, result in zip(members, results, strict=True):
                if result.node and not is_enough:
                    self._release(pod.id)
                    result.node, result.refusal = 0, types.Refusal(len(self.nodes), [], for_its_group=True)
                if not result.node:
                    if result.refusal not in answer.refusals:
                        answer.refusals.append(result.refusal)
                    refusal = answer.refusals.index(result.refusal)
                    answer.unplaced.append(types.Unplaced(len(answer.nodes), refusal, nominated=0, victims=[]))
                answer.nodes.append(result.node)
        return answer

    def explain(self, pod: types.Pod, most: int) -> types.Explanation:
        of = self.classes[pod.class_]
        verdicts: list[types.Verdict] = []
        excluded: dict[str, types.TurnedDown] = {}
        for number, node in self.nodes.items():
            rule = types.Rule_NodeName() if pod.pinned not in (0, number) else self._against(of, node)
            verdicts.append(types.Verdict(number, [rule] if rule else [], [], 0 if rule else score(of, node)))
            if rule:
                excluded.setdefault(repr(rule), types.TurnedDown(rule, 0)).nodes += 1
        verdicts.sort(key=lambda verdict: (bool(verdict.against), -verdict.total, verdict.node))
        best = verdicts[0].node if verdicts and not verdicts[0].against else 0
        refusal = types.Refusal(len(self.nodes), [excluded[rule] for rule in sorted(excluded)], for_its_group=False)
        return types.Explanation(best, refusal, verdicts[:most])

    def _place_one(self, pod: types.Pod) -> types.Explanation:
        self._release(pod.id)
        result = self.explain(pod, 0)
        if result.node:
            self._bind(pod.id, pod.class_, result.node)
        return result

    def _bind(self, pod: int, of: int, node: int) -> None:
        self._release(pod)
        self.node_of[pod] = node
        self.nodes[node].pods[pod] = self.classes[of]
        self.nodes[node].free.subtract(requests_of(self.classes[of]))

    def _release(self, pod: int) -> None:
        if node := self.nodes.get(self.node_of.pop(pod, 0)):
            node.free.update(requests_of(node.pods.pop(pod)))

    def _against(self, pod: types.PodClass, node: Node) -> types.Rule | None:
        """Returns the first rule that excludes a node. Users see it as the reason."""
        if node.spec.unschedulable and not self._tolerates(pod, "node.kubernetes.io/unschedulable"):
            return types.Rule_Unschedulable()
        if not node.spec.ready and not self._tolerates(pod, "node.kubernetes.io/not-ready"):
            return types.Rule_Unschedulable()
        for taint in node.spec.taints:
            is_hard = taint.effect != types.Effect.PREFER_NO_SCHEDULE
            if is_hard and not self._tolerates(pod, self.texts[taint.key], taint.value, taint.effect):
                return types.Rule_Taint(types.Label(taint.key, taint.value))
        if any(node.labels.get(label.key) != label.value for label in pod.node_selector):
            return types.Rule_NodeAffinity()
        if pod.required_nodes is not None and not any(self._matches(term, node) for term in pod.required_nodes):
            return types.Rule_NodeAffinity()
        for port in pod.ports:
            for used in (used for other in node.pods.values() for used in other.ports):
                overlaps = used.address == port.address or 0 in (used.address, port.address)
                if overlaps and (used.port, used.protocol) == (port.port, port.protocol):
                    return types.Rule_Ports()
        for resource, amount in requests_of(pod).items():
            if amount > max(0, node.free[resource]):
                return types.Rule_Extended(resource) if isinstance(resource, int) else SHORT_OF[resource]
        return None

    def _tolerates(
        self, pod: types.PodClass, key: str, value: int = 0, effect: types.Effect = types.Effect.NO_SCHEDULE
    ) -> bool:
        return any(
            (one.key is None or self.texts.get(one.key) == key)
            and one.value in (None, value)
            and one.effect in (None, effect)
            for one in pod.tolerations
        )

    def _matches(self, term: types.NodeTerm, node: Node) -> bool:
        results = [self._holds(one, node.labels.get(one.key)) for one in term.expressions]
        results += [self._holds(one, node.spec.name) for one in term.fields]
        return bool(results) and all(results)

    def _holds(self, wanted: types.Requirement, value: int | None) -> bool:
        if wanted.operator in (types.Operator.IS_IN, types.Operator.NOT_IN):
            return (value in wanted.values) == (wanted.operator == types.Operator.IS_IN)
        if wanted.operator in (types.Operator.EXISTS, types.Operator.DOES_NOT_EXIST):
            return (value is not None) == (wanted.operator == types.Operator.EXISTS)
        try:
            difference = int(self.texts[value or 0]) - int(self.texts[wanted.values[0]])
        except (LookupError, ValueError):
            return False
        return difference > 0 if wanted.operator == types.Operator.GREATER else difference < 0
