package gateways

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"lcfs/test/harness"
)

// findHelm returns the path of Helm. Without Helm and micromamba, the test is skipped outside CI.
func findHelm(t *testing.T) string {
	var said strings.Builder
	find := exec.Command("bash", "-ec", ". scripts/lib.sh; helm_tool")
	find.Dir, find.Stderr = "../..", &said
	path, err := find.Output()
	if err != nil && os.Getenv("CI") != "true" {
		t.Skip(&said)
	} else if err != nil {
		t.Fatal(&said)
	}
	return strings.TrimSpace(string(path))
}

// parseObjects returns the objects of a YAML text by kind and name.
func parseObjects(t *testing.T, text string) map[string]any {
	t.Helper()
	objects := map[string]any{}
	for documents := yaml.NewDecoder(strings.NewReader(text)); ; {
		var object map[string]any
		if err := documents.Decode(&object); err == io.EOF {
			return objects
		} else if must(t, err); object != nil {
			objects[object["kind"].(string)+"/"+object["metadata"].(map[string]any)["name"].(string)] = object
		}
	}
}

// TestChart keeps the chart equal to the manifests, with its defaults and with other values.
func TestChart(t *testing.T) {
	helm := findHelm(t)
	render := func(values string) *exec.Cmd {
		cmd := exec.Command(helm, "template", "lcfs", "../../deploy/helm/lcfs", "-n", "lcfs", "--kube-version", "1.29",
			"--set", "image.repository=r,image.tag=1"+values)
		cmd.Env = append(os.Environ(), "KUBECONFIG="+os.DevNull)
		return cmd
	}
	read := func(name string) string {
		text, err := os.ReadFile("../../deploy/kubernetes/" + name)
		must(t, err)
		return "\n---\n" + string(text)
	}
	var list struct{ Resources []string }
	must(t, yaml.Unmarshal([]byte(read("kustomization.yaml")), &list))
	manifests := ""
	for _, name := range list.Resources {
		manifests += strings.ReplaceAll(read(name), "image: lcfs\n", "image: r:1\n")
	}
	const node = "            - --group-policy=OnRootMismatch\n          env:\n"
	for values, edits := range map[string][]string{ // pairs of old and new text in the manifests
		"":                                 nil,
		",mount.cacheSize=null,allow=null": nil,
		",kubeletDir=/k/,directory=a/b,secrets.nodes=n,secrets.controller=c,mount.memory=900Mi,mount.cacheSize=0": {
			"/var/lib/kubelet", "/k", "/mnt/lcfs/kubernetes", "/mnt/lcfs/a/b", "secretName: lcfs-nodes", "secretName: n",
			"secretName: lcfs-controller", "secretName: c", "memory: 1Gi", "memory: 900Mi",
			"--memory-limit=1G", "--memory-limit=900M\n            - --cache-size=0"},
		",masters={a,b:1},allow={/a,/b: c},allowRead=/d,fsGroupChangePolicy=Never,image.pullSecrets={s}": {
			"      enableServiceLinks:", "      imagePullSecrets: [{name: s}]\n      enableServiceLinks:",
			"- /mnt/lcfs\n", "- /mnt/lcfs\n          env: [{name: LCFS_MASTER, value: 'a,b:1'}]\n",
			node, strings.Replace(node, "OnRootMismatch", "Never", 1),
			"spec.nodeName}}\n", "spec.nodeName}}\n            - {name: LCFS_ALLOW, value: '/a,/b: c'}\n" +
				"            - {name: LCFS_ALLOW_READ, value: /d}\n"},
		",mount.enabled=false,snapshotClass.create=true,storageClass.parameters.replicas=2": {
			strings.ReplaceAll(read("mount.yaml"), "image: lcfs\n", "image: r:1\n"), read("snapshotclass.yaml"),
			"reclaimPolicy: Delete", "reclaimPolicy: Delete\nparameters: {replicas: '2'}"},
	} {
		got := parseObjects(t, harness.Text(t, render(values)))
		want := parseObjects(t, strings.NewReplacer(edits...).Replace(manifests))
		if delete(want, "Namespace/lcfs"); len(got) != len(want) {
			t.Errorf("%q: the chart has %d objects, and the manifests have %d", values, len(got), len(want))
		}
		for name, object := range want {
			if !reflect.DeepEqual(got[name], object) {
				t.Errorf("%q: the chart has\n%v\nas %s, and the manifests have\n%v", values, got[name], name, object)
			}
		}
	}
	for values, want := range map[string]string{",image.tag=": "image.tag", ",allowed=/a": "allowed",
		",directory=../x": "directory", ",mount.memory=1": "memory"} {
		if said, err := render(values).CombinedOutput(); err == nil || !bytes.Contains(said, []byte(want)) {
			t.Errorf("%q: %v, %.300s", values, err, said)
		}
	}
}
