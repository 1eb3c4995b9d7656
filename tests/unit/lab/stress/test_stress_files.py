"""Templates, profiles with objects, and kube-burner's configuration files."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from cluster.lab.stress import manifests, profile
from cluster.lab.stress.burner import config
from cluster.lab.stress.cleanup import Journal
from cluster.lab.stress.templates import Template, TemplateError, rendering
from cluster.machinery import readiness

DATA = {"n": 3, "name": "web", "hosts": ["a", "b"], "map": {"z": 1, "a": True}, "none": []}
MAP = "{apiVersion: v1, kind: ConfigMap, metadata: {name: 'm{{.Iteration}}'}}"


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("a {{- .name -}}\n b{{/* }} */}} {{- /* c */ -}} !{{-3}}", "awebb!-3"),
        ("{{ .hosts }} {{ .map }} {{ (.map).z }} {{ $.n }}", "[a b] map[a:true z:1] 1 3"),
        ("{{ if lt .n 2 }}a{{ else if eq .n 1 3 }}b{{ else }}c{{ end }}", "b"),
        ("{{ range $k, $v := .map }}{{ $k }}={{ . }},{{ end }}", "a=true,z=1,"),
        ("{{ range .none }}a{{ else }}b{{ end }}{{ with .map }}{{ .z }}{{ end }}", "b1"),
        ("{{ $s := 0 }}{{ range $i := until 4 }}{{ $s = add $s $i }}{{ end }}{{ $s }}", "6"),
        ("{{ $s := 0 }}{{ if true }}{{ $s := 1 }}{{ end }}{{ $s }}", "0"),
        ('{{ define "t" }}<{{ $.k }}>{{ end }}{{ template "t" dict "k" .n }}', "<3>"),
        ('{{ printf "%03d-%s-%q" .n .name "}}" | upper }}', '003-WEB-"}}"'),
        ('{{ print "a" 1 2 }} {{ div -7 2 }} {{ mod -7 2 }} {{ add "4" 1 }}', "a1 2 -3 -1 5"),
        ("{{ append list 1 | toJson }}{{ index .hosts 1 | nindent 2 }}", "[1]\n  b"),
        ('{{ or .n .missing }} {{ and 0 .missing }} {{ index . "x" | default 7 }}', "3 0 7"),
        ("{{ GetSubnet24 257 }} {{ Binomial 5 2 }} {{ len (randAlpha 5) }}", "1.1.1.0/24 10 5"),
    ],
)
def test_templates_render_as_in_go(source: str, expected: str) -> None:
    assert Template(source, "t").render(DATA) == expected


@pytest.mark.parametrize(
    ("source", "problem"),
    [
        ("{{ if false }}{{ getHostByName 1 }}{{ end }}", "'getHostByName'"),
        ("{{ range .hosts }}{{ break }}{{ end }}", "'break'"),
        ("{{ .typo }}", "no value is set for .typo"),
        ("{{ $x }}", r"variable \$x"),
        ("{{ if .n }}", "no matching"),
        ("{{ end }}", "unexpected"),
        ("{{ .n ", "unclosed"),
        ("{{ .n 1 }}", "only a function"),
        ("{{ div 1 0 }}", "div: "),
        ('{{ eq .n "3" }}', "cannot compare"),
        ("{{ upper 1 }}", "upper: wrong number or type"),
        ("{{ until 99999999999 }}", "limit"),
        ("{{ range 99999999999 }}{{ end }}", "steps"),
        ('{{ define "a" }}{{ template "a" }}{{ end }}{{ template "a" }}', "too deeply"),
        ("{{ " + "(" * 100 + " }}", "nesting"),
    ],
)
def test_an_error_names_the_file_and_line(
    source: str, problem: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rendering, "STEPS_MAX", 1000)
    with pytest.raises(TemplateError, match=f"^t.yaml:3: .*{problem}"):
        Template("a\n{{ 1 -}}\n" + source, "t.yaml").render(DATA)


@pytest.mark.parametrize(
    ("job", "problem"),
    [
        ("jobType: kubevirt", r"c.yaml:4: jobs\[0\].jobType: kubevirt is not supported"),
        ("hooks: [{cmd: [a]}]", r"c.yaml:4: jobs\[0\].hooks is not supported"),
        ("qsp: 5", r'c.yaml:4: unknown field "jobs\[0\].qsp"'),
        ("jobPause: 5", "jobPause: expected a duration"),
        ("jobType: delete", "needs kind and labelSelector"),
        ("churnConfig: {percent: 5}", "needs cycles or a duration"),
        ("measurements: [{name: pvcLatency, thresholds: [{}]}]", "thresholds of pvcLatency"),
        ("qps: {{ .NO_SUCH_VARIABLE }}", "c.yaml:4: no value is set"),
    ],
)
def test_unsupported_fields_are_rejected_by_name(tmp_path: Path, job: str, problem: str) -> None:
    with pytest.raises(ValueError, match=problem):
        config.read(written(tmp_path, job))


def written(directory: Path, job: str, rest: str = "") -> Path:
    (directory / "m.yaml").write_text(MAP)
    text = f"jobs:\n- name: a\n  objects: [{{objectTemplate: m.yaml}}]\n  {job}\n{rest}"
    (file := directory / "c.yaml").write_text(text)
    return file


def test_the_environment_and_overrides_apply_and_exports_are_skipped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QPS", "7")
    rest = "metricsEndpoints: [{indexer: {type: local}}]\nglobal: {measurements: [{name: pprof}]}"
    file = written(tmp_path, "qps: {{ .QPS }}", rest)
    found = config.read(file, ["jobs.0.namespace=x", "jobs.0.iterationsPerNamespace=2"])
    [job] = found.jobs
    assert (job.fields["qps"], job.namespace(5), len(found.warnings)) == (7, "x-2", 2)
    assert job.entries[0].objects(5, 1)[0]["metadata"]["name"] == "m5"
    with pytest.raises(ValueError, match=r"cannot apply --set jobs.3.qps=1"):
        config.read(file, ["jobs.3.qps=1"])


@pytest.mark.parametrize(
    ("template", "problem"),
    [
        ("{apiVersion: v1, kind: Secret, metadata: {name: a}}", "every object would be named a"),
        ("{apiVersion: v1, kind: Secret, metadata: {namespace: a}}", "remove metadata.namespace"),
        ("{apiVersion: v1, kind: Pod, spec: {containers: [], nodeName: a}}", "nodeName"),
        ("{kind: Secret}", "apiVersion and kind"),
        ("missing.yaml", "cannot read the template"),
    ],
)
def test_a_profile_checks_its_templates(template: str, problem: str) -> None:
    head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "StressProfile"}
    with pytest.raises(ValueError, match=rf"spec.objects\[0\]: .*{problem}"):
        profile.parse(head | {"spec": {"objects": [{"name": "a", "template": template}]}})


def test_nested_pod_templates_are_labelled_and_placed_on_simulated_nodes() -> None:
    pod: dict[str, Any] = {"spec": {"containers": [], "nodeSelector": {"a": "b"}}}
    manifests.prepare({"spec": {"jobTemplate": {"spec": {"template": pod}}}}, {"run": "1"})
    assert pod["metadata"]["labels"] == {"run": "1"}
    assert pod["spec"]["nodeSelector"] == {"a": "b", manifests.NODE_LABEL: "true"}


def test_a_deployment_is_not_ready_while_only_its_old_pod_is() -> None:
    status = {"replicas": 2, "readyReplicas": 1, "updatedReplicas": 1}
    stuck = {"metadata": {}, "spec": {"replicas": 1}, "status": status}
    is_ready = readiness.TESTS["Deployment.apps"]
    assert not is_ready(stuck)
    assert is_ready(stuck | {"status": status | {"replicas": 1}})


def test_only_one_run_holds_the_journal_and_the_next_one_finds_its_id(tmp_path: Path) -> None:
    first, second = Journal(tmp_path / "runs"), Journal(tmp_path / "runs")
    with first.locked():
        run_id = first.begin()
        with pytest.raises(BlockingIOError), second.locked():
            pass
    with second.locked():
        assert second.run_ids() == [run_id]
