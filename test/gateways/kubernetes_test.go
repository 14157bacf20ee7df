package gateways

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"go.yaml.in/yaml/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lcfs/test/harness/machine"
)

// podSpec has the fields of a pod that decide whether its lcfs containers work.
type podSpec struct {
	InitContainers []containerSpec `yaml:"initContainers"`
	Containers     []containerSpec
	Volumes        []struct {
		Name     string
		HostPath struct{ Path string } `yaml:"hostPath"`
		Secret   struct {
			SecretName string `yaml:"secretName"`
		}
	}
}

type containerSpec struct {
	Name, Image     string
	Args            []string
	StartupProbe    struct{ Exec struct{ Command []string } } `yaml:"startupProbe"`
	ReadinessProbe  struct{ Exec struct{ Command []string } } `yaml:"readinessProbe"`
	SecurityContext struct {
		Privileged   bool
		Capabilities struct{ Add []string }
	} `yaml:"securityContext"`
	VolumeMounts []struct {
		Name        string
		MountPath   string `yaml:"mountPath"`
		Propagation string `yaml:"mountPropagation"`
		ReadOnly    bool   `yaml:"readOnly"`
	} `yaml:"volumeMounts"`
}

// readPods parses all manifests, and returns the pod of each DaemonSet and Deployment by its name.
func readPods(t *testing.T) map[string]podSpec {
	t.Helper()
	files, err := filepath.Glob("../../deploy/kubernetes/*.yaml")
	must(t, err)
	pods := map[string]podSpec{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		for documents := yaml.NewDecoder(strings.NewReader(string(text))); ; {
			var object struct {
				Kind     string
				Metadata struct{ Name string }
				Spec     struct{ Template struct{ Spec podSpec } }
			}
			if err := documents.Decode(&object); err == io.EOF {
				break
			} else if err != nil || object.Kind == "" {
				t.Fatalf("%s has an object of kind %q: %v", file, object.Kind, err)
			}
			if pod := object.Spec.Template.Spec; len(pod.Containers) > 0 {
				pods[object.Metadata.Name] = pod
			}
		}
	}
	return pods
}

// startPod runs the pod's lcfs containers as the services POD-CONTAINER. Each has a root directory
// with only the program and its volumes, and its capabilities. A Secret is a directory in /root.
func startPod(t *testing.T, m *machine.Machine, name string, pod podSpec) {
	t.Helper()
	script, sources := "", map[string]string{}
	for _, v := range pod.Volumes {
		switch sources[v.Name] = cmp.Or(v.HostPath.Path, "/run/"+name+"/"+v.Name); {
		case v.Secret.SecretName != "":
			sources[v.Name] = "/root/" + v.Secret.SecretName
		case v.HostPath.Path != "":
			script += "mkdir -p " + sources[v.Name] + "\n"
		default:
			script += "mkdir -p -m 1777 " + sources[v.Name] + "\n"
		}
	}
	for _, c := range append(pod.InitContainers, pod.Containers...) {
		if c.Image == "lcfs" {
			script += containerScript(name+"-"+c.Name, c, sources)
		}
	}
	m.Run(t, script)
}

func containerScript(unit string, c containerSpec, sources map[string]string) string {
	script := fmt.Sprintf(`root=/containers/%s
mkdir -p $root; mount -t tmpfs --make-private tmpfs $root
mkdir -p $root/{usr/bin,dev,proc}; touch $root/usr/bin/lcfs
for path in /usr/bin/lcfs /dev /proc; do mount --rbind --make-rprivate $path $root$path; done
`, unit)
	for _, v := range c.VolumeMounts {
		options := map[string]string{"": "rprivate", "HostToContainer": "rslave", "Bidirectional": "rshared"}[v.Propagation]
		if v.ReadOnly {
			options += ",ro"
		}
		script += fmt.Sprintf("mount --mkdir --rbind -o %s %s $root%s\n", options, sources[v.Name], v.MountPath)
	}
	script += "systemd-run -q -u " + unit + " -p Restart=always "
	if !c.SecurityContext.Privileged {
		script += "setpriv --bounding-set=-all,+sys_chroot,+" +
			strings.ToLower(strings.Join(c.SecurityContext.Capabilities.Add, ",+")) + " "
	}
	script += "chroot $root /usr/bin/lcfs " + strings.ReplaceAll(strings.Join(c.Args, " "), "$(NODE)", "a") + "\n"
	for _, probe := range [][]string{c.StartupProbe.Exec.Command, c.ReadinessProbe.Exec.Command} {
		if probe != nil {
			script += untilScript("chroot $root " + strings.Join(probe, " "))
		}
	}
	return script
}

// untilScript repeats a command until it succeeds, for two minutes at most.
func untilScript(command string) string {
	return "SECONDS=0; until " + command + "; do [ $SECONDS -lt 120 ]; sleep 0.2; done\n"
}

// dialDriver connects to a driver's socket, through a port of the machine.
func dialDriver(t *testing.T, m *machine.Machine, socket, port string) *grpc.ClientConn {
	t.Helper()
	m.Run(t, untilScript("test -S "+socket)+"systemd-run -q --socket-property=ListenStream=127.0.0.1:"+port+
		" /lib/systemd/systemd-socket-proxyd "+socket)
	conn, err := grpc.NewClient("passthrough:127.0.0.1:"+port, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return m.Dial(ctx, "tcp", addr) }))
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// TestKubernetes makes the keys as the page says, and runs the lcfs containers of the manifests.
// The test takes the place of Kubernetes and the sidecars.
func TestKubernetes(t *testing.T) {
	pods := readPods(t)
	m := startMachines(t, "a")[0]
	createCluster(t, m)
	m.Run(t, "lcfs mount /mnt/team; mount --make-rshared /")
	followPage(t, m, "gateways/kubernetes.md", "Make two keys")
	for _, name := range []string{"lcfs-node", "lcfs-mount", "lcfs-controller"} { // a driver may be first
		startPod(t, m, name, pods[name])
	}
	controller := spec.NewControllerClient(dialDriver(t, m, "/run/lcfs-controller/socket/csi.sock", "7001"))
	node := spec.NewNodeClient(dialDriver(t, m, "/var/lib/kubelet/plugins/csi.lcfs/csi.sock", "7002"))

	shared := &spec.VolumeCapability{
		AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{}},
		AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER}}
	create := func(id string, source *spec.VolumeContentSource) {
		_, err := controller.CreateVolume(t.Context(), &spec.CreateVolumeRequest{Name: id, VolumeContentSource: source,
			CapacityRange:      &spec.CapacityRange{RequiredBytes: 1 << 20},
			VolumeCapabilities: []*spec.VolumeCapability{shared}})
		must(t, err)
	}
	// inPod publishes a volume, and runs a script in it as an ordinary user.
	inPod := func(id, script string) {
		target := "/var/lib/kubelet/pods/" + id
		_, err := node.NodePublishVolume(t.Context(),
			&spec.NodePublishVolumeRequest{VolumeId: id, TargetPath: target, VolumeCapability: shared})
		must(t, err)
		m.Run(t, "cd "+target+"; setpriv --reuid 1000 --regid 1000 --clear-groups sh -ec '"+script+"'")
	}
	create("pvc-1", nil)
	inPod("pvc-1", "mkdir -m 700 dir; echo hello > dir/file; chmod 4600 dir/file; sync dir/file; test ! -e .snapshots")
	m.Run(t, "cd /var/lib/kubelet/pods/pvc-1; setfattr -n trusted.mark -v 1 dir")
	create("pvc-2", &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Volume{
		Volume: &spec.VolumeContentSource_VolumeSource{VolumeId: "pvc-1"}}})
	const intact = `grep hello dir/file; test $(stat -c %u:%a dir/file) = 1000:4600; test ! -e .snapshots`
	inPod("pvc-2", intact)
	m.Run(t, "cd /var/lib/kubelet/pods/pvc-2; getfattr -n trusted.mark dir")
	failsWith(t, m, "chroot /containers/lcfs-mount-mount lcfs project set /mnt/lcfs/kubernetes/volumes/pvc-1/data --quota 1G",
		"lacks the right")

	// The container of the node's mount dies, and starts again.
	const point = "/var/lib/csi.lcfs/node/mnt/lcfs"
	m.Run(t, "systemctl kill -s KILL lcfs-mount-mount\n"+untilScript("! stat -f /var/lib/kubelet/pods/pvc-1")+
		untilScript("test -d "+point+"/kubernetes"))
	inPod("pvc-1", intact)

	m.Run(t, "systemctl stop lcfs-mount-mount")
	followPage(t, m, "gateways/kubernetes.md", "Nodes that mount by themselves")
	inPod("pvc-1", intact)
}
