package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

const account = "/var/run/secrets/kubernetes.io/serviceaccount/"

type object = map[string]any

// item has the fields of a claim, a PersistentVolume and a StorageClass that this program reads.
type item struct {
	Metadata struct {
		Name, Namespace, UID string
		Annotations          map[string]string
	}
	Spec struct {
		AccessModes                                                 []string
		StorageClassName, VolumeName, PersistentVolumeReclaimPolicy string
		Resources                                                   struct{ Requests struct{ Storage string } }
		DataSource                                                  struct{ Kind, Name string }
		CSI                                                         struct{ Driver, VolumeHandle string }
	}
	Status struct {
		Phase    string
		Capacity struct{ Storage string }
	}
	Parameters    map[string]string
	ReclaimPolicy string
	MountOptions  []string
}

var (
	driver     string
	controller spec.ControllerClient
	api        *http.Client
)

func main() {
	conn := must(grpc.NewClient("unix://"+findFlag("csi-address"), grpc.WithTransportCredentials(insecure.NewCredentials())))
	driver = must(spec.NewIdentityClient(conn).GetPluginInfo(context.Background(), &spec.GetPluginInfoRequest{},
		grpc.WaitForReady(true))).Name
	if os.Args[1] == "csi-node-driver-registrar" {
		log.Fatal(serveRegistration())
	}
	controller = spec.NewControllerClient(conn)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(account + "ca.crt")))
	api = &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	for range time.Tick(time.Second) {
		switch os.Args[1] {
		case "csi-provisioner":
			visitAll("persistentvolumeclaims", createVolume)
			visitAll("persistentvolumes", deleteVolume)
		case "csi-resizer":
			visitAll("persistentvolumeclaims", expandVolume)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func findFlag(name string) string {
	for _, arg := range os.Args {
		if value, ok := strings.CutPrefix(arg, "--"+name+"="); ok {
			return value
		}
	}
	return ""
}

// serveRegistration answers both calls of the kubelet with the driver's description. The kubelet
// reads no field of the second answer.
func serveRegistration() error {
	var fields []byte
	for i, text := range []string{"CSIPlugin", driver, findFlag("kubelet-registration-path"), "1.0.0"} {
		fields = protowire.AppendString(protowire.AppendTag(fields, protowire.Number(i+1), protowire.BytesType), text)
	}
	socket := "/registration/" + driver + "-reg.sock"
	os.Remove(socket)
	return grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		answer := &emptypb.Empty{}
		if err := stream.RecvMsg(answer); err != nil {
			return err
		}
		answer.ProtoReflect().SetUnknown(fields)
		return stream.SendMsg(answer)
	})).Serve(must(net.Listen("unix", socket)))
}

func callAPI(method, path string, body, answer any) error {
	var text []byte
	if body != nil {
		text = must(json.Marshal(body))
	}
	r := must(http.NewRequest(method, "https://"+os.Getenv("KUBERNETES_SERVICE_HOST")+path, bytes.NewReader(text)))
	r.Header.Set("Authorization", "Bearer "+string(must(os.ReadFile(account+"token"))))
	if r.Header.Set("Content-Type", "application/json"); method == "PATCH" {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := api.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if text, err = io.ReadAll(response.Body); response.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s", method, path, text)
	} else if err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(text, answer)
}

func visitAll(kind string, visit func(context.Context, item) error) {
	var list struct{ Items []item }
	if err := callAPI("GET", "/api/v1/"+kind, nil, &list); err != nil {
		log.Print(err)
	}
	for _, it := range list.Items {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		if err := visit(ctx, it); err != nil {
			log.Print(it.Metadata.Name, ": ", err)
		}
		cancel()
	}
}

func parseSize(text string) int64 {
	digits := strings.TrimRight(text, "KMGTi")
	n, _ := strconv.ParseInt(digits, 10, 64)
	return n << map[string]int{"Ki": 10, "Mi": 20, "Gi": 30, "Ti": 40}[text[len(digits):]]
}

func claimPath(namespace, name string) string {
	return "/api/v1/namespaces/" + namespace + "/persistentvolumeclaims/" + name
}

func isOurs(claim item) bool {
	return claim.Metadata.Annotations["volume.kubernetes.io/storage-provisioner"] == driver
}

func createVolume(ctx context.Context, claim item) error {
	if !isOurs(claim) || claim.Spec.VolumeName != "" {
		return nil
	}
	var class, source item
	if err := callAPI("GET", "/apis/storage.k8s.io/v1/storageclasses/"+claim.Spec.StorageClassName, nil, &class); err != nil {
		return err
	}
	size := claim.Spec.Resources.Requests.Storage
	r := &spec.CreateVolumeRequest{Name: "pvc-" + claim.Metadata.UID, Parameters: class.Parameters,
		CapacityRange: &spec.CapacityRange{RequiredBytes: parseSize(size)},
		VolumeCapabilities: []*spec.VolumeCapability{{
			AccessType: &spec.VolumeCapability_Mount{
				Mount: &spec.VolumeCapability_MountVolume{MountFlags: class.MountOptions}},
			AccessMode: &spec.VolumeCapability_AccessMode{
				Mode: spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER}}}}
	if slices.Contains(os.Args, "--extra-create-metadata") {
		r.Parameters = map[string]string{"csi.storage.k8s.io/pvc/name": claim.Metadata.Name,
			"csi.storage.k8s.io/pvc/namespace": claim.Metadata.Namespace, "csi.storage.k8s.io/pv/name": r.Name}
		maps.Copy(r.Parameters, class.Parameters)
	}
	if from := claim.Spec.DataSource; from.Kind == "PersistentVolumeClaim" {
		if err := callAPI("GET", claimPath(claim.Metadata.Namespace, from.Name), nil, &source); err != nil {
			return err
		}
		r.VolumeContentSource = &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Volume{
			Volume: &spec.VolumeContentSource_VolumeSource{VolumeId: source.Spec.VolumeName}}}
	} else if from.Kind != "" {
		return fmt.Errorf("a %s needs the real sidecars", from.Kind)
	}
	made, err := controller.CreateVolume(ctx, r)
	if err != nil {
		return err
	}
	return callAPI("POST", "/api/v1/persistentvolumes", object{
		"metadata": object{"name": r.Name, "annotations": object{"pv.kubernetes.io/provisioned-by": driver}},
		"spec": object{"accessModes": claim.Spec.AccessModes, "capacity": object{"storage": size},
			"storageClassName": claim.Spec.StorageClassName, "mountOptions": class.MountOptions,
			"persistentVolumeReclaimPolicy": class.ReclaimPolicy,
			"claimRef":                      object{"namespace": claim.Metadata.Namespace, "name": claim.Metadata.Name, "uid": claim.Metadata.UID},
			"csi": object{"driver": driver, "volumeHandle": made.Volume.VolumeId,
				"volumeAttributes": made.Volume.VolumeContext}}}, nil)
}

// deleteVolume also takes a PersistentVolume that was written by hand. The real provisioner does so
// only if the annotation pv.kubernetes.io/provisioned-by names the driver.
func deleteVolume(ctx context.Context, v item) error {
	if v.Spec.CSI.Driver != driver || v.Status.Phase != "Released" || v.Spec.PersistentVolumeReclaimPolicy != "Delete" {
		return nil
	}
	if _, err := controller.DeleteVolume(ctx,
		&spec.DeleteVolumeRequest{VolumeId: v.Spec.CSI.VolumeHandle}); err != nil {
		return err
	}
	return callAPI("DELETE", "/api/v1/persistentvolumes/"+v.Metadata.Name, nil, nil)
}

func expandVolume(ctx context.Context, claim item) error {
	size := claim.Spec.Resources.Requests.Storage
	if !isOurs(claim) || claim.Status.Phase != "Bound" || parseSize(size) <= parseSize(claim.Status.Capacity.Storage) {
		return nil
	}
	_, err := controller.ControllerExpandVolume(ctx, &spec.ControllerExpandVolumeRequest{
		VolumeId: claim.Spec.VolumeName, CapacityRange: &spec.CapacityRange{RequiredBytes: parseSize(size)}})
	capacity := object{"capacity": object{"storage": size}}
	if err == nil {
		err = callAPI("PATCH", "/api/v1/persistentvolumes/"+claim.Spec.VolumeName, object{"spec": capacity}, nil)
	}
	if err != nil {
		return err
	}
	return callAPI("PATCH", claimPath(claim.Metadata.Namespace, claim.Metadata.Name)+"/status", object{"status": capacity}, nil)
}
