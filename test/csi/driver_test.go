package csi

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"slices"
	"syscall"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lcfs/test/cluster"
)

// driver is a process of `lcfs csi`, and a client of it. The methods that return no error fail the
// test instead.
type driver struct {
	*rig
	spec.IdentityClient
	spec.ControllerClient
	spec.NodeClient
	socket string
	args   []string
	log    *os.File
	cmd    *exec.Cmd
	ended  chan struct{}
	conn   *grpc.ClientConn

	wrapper []string // a command that executes its further arguments; may be nil
}

// startDriver starts a driver for the test's directory in a mount.
func (r *rig) startDriver(mount int, flags ...string) *driver {
	r.Helper()
	return r.startDriverIn(r.path(mount), flags...)
}

// startPair starts a controller on the first mount, and a node on the second.
func (r *rig) startPair() (controller, node *driver) {
	r.Helper()
	return r.startDriver(0, "--only", "controller"), r.startDriver(1, "--only", "node")
}

func (r *rig) startDriverIn(dir string, flags ...string) *driver {
	r.Helper()
	log, err := os.CreateTemp(r.local, "driver")
	r.must(err)
	d := &driver{rig: r, socket: log.Name() + ".sock", log: log}
	d.args = append([]string{"csi", dir, "--endpoint", "unix://" + d.socket, "--node-id", "node"}, flags...)
	r.Cleanup(func() {
		d.kill()
		if said, _ := os.ReadFile(log.Name()); r.Failed() {
			r.Logf("lcfs %v said:\n%s", d.args, said[max(0, len(said)-4000):])
		}
		r.must(log.Close())
	})
	d.start("")
	return d
}

// start starts the process with a fault (see pkg/fault), and waits until it listens.
func (d *driver) start(fault string) {
	d.Helper()
	cmd, ended := shared.Command(d.args...), make(chan struct{})
	if d.wrapper != nil {
		outer := exec.Command(d.wrapper[0], slices.Concat(d.wrapper[1:], []string{cmd.Path}, cmd.Args[1:])...)
		outer.Env, cmd = cmd.Env, outer
	}
	cmd.Env = append(cmd.Env, "LCFS_FAULT="+fault)
	cmd.Stdout, cmd.Stderr = d.log, d.log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	d.must(cmd.Start())
	d.cmd, d.ended = cmd, ended
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		close(ended)
	}()
	cluster.Wait(d, "the driver to listen", func() error {
		select {
		case <-ended:
			d.Fatal("the driver has ended:", cmd.ProcessState)
		default:
		}
		conn, err := net.Dial("unix", d.socket)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	var err error
	d.conn, err = grpc.NewClient("unix://"+d.socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	d.must(err)
	d.IdentityClient, d.NodeClient = spec.NewIdentityClient(d.conn), spec.NewNodeClient(d.conn)
	d.ControllerClient = spec.NewControllerClient(d.conn)
}

// kill sends SIGKILL to the process, and waits for its end.
func (d *driver) kill() {
	if d.cmd != nil {
		_ = d.cmd.Process.Kill() // it may have ended
		<-d.ended
	}
	if d.conn != nil {
		_ = d.conn.Close() // it may be closed
	}
}

func (d *driver) restart(fault string) {
	d.Helper()
	d.kill()
	d.start(fault)
}

// awaitDeath waits until the process has died at its fault point.
func (d *driver) awaitDeath() {
	d.Helper()
	cluster.Wait(d, "the driver to die", func() error {
		select {
		case <-d.ended:
			return nil
		default:
			return errors.New("it runs")
		}
	})
	if d.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		d.Fatal("the driver has ended by itself:", d.cmd.ProcessState)
	}
}

const manyWriters = spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER

func volumeCapability(mode spec.VolumeCapability_AccessMode_Mode, flags ...string) *spec.VolumeCapability {
	return &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: mode},
		AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{MountFlags: flags}}}
}

func ofVolume(id string) *spec.VolumeContentSource {
	return &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Volume{
		Volume: &spec.VolumeContentSource_VolumeSource{VolumeId: id}}}
}

func ofSnapshot(id string) *spec.VolumeContentSource {
	return &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Snapshot{
		Snapshot: &spec.VolumeContentSource_SnapshotSource{SnapshotId: id}}}
}

// volumeRequest asks for a volume. size may be 0, and source nil.
func volumeRequest(name string, size int64, source *spec.VolumeContentSource) *spec.CreateVolumeRequest {
	q := &spec.CreateVolumeRequest{Name: name, VolumeContentSource: source,
		VolumeCapabilities: []*spec.VolumeCapability{volumeCapability(manyWriters)}}
	if size != 0 {
		q.CapacityRange = &spec.CapacityRange{RequiredBytes: size}
	}
	return q
}

func (d *driver) tryCreate(name string, size int64, source *spec.VolumeContentSource) error {
	_, err := d.CreateVolume(d.Context(), volumeRequest(name, size, source))
	return err
}

func (d *driver) create(name string, size int64, source *spec.VolumeContentSource) *spec.Volume {
	d.Helper()
	answer, err := d.CreateVolume(d.Context(), volumeRequest(name, size, source))
	d.must(err)
	return answer.Volume
}

// askForSnapshot makes one call.
func (d *driver) askForSnapshot(name, volume string) (*spec.Snapshot, error) {
	answer, err := d.CreateSnapshot(d.Context(), &spec.CreateSnapshotRequest{Name: name, SourceVolumeId: volume})
	return answer.GetSnapshot(), err
}

// repeatSnapshot repeats the call until it fails or the snapshot is ready, as an orchestrator does.
func (d *driver) repeatSnapshot(name, volume string) (s *spec.Snapshot, err error) {
	cluster.Wait(d, "the snapshot to be ready", func() error {
		if s, err = d.askForSnapshot(name, volume); err == nil && !s.ReadyToUse {
			return errors.New("it is only cut")
		}
		return nil
	})
	return s, err
}

func (d *driver) trySnapshot(name, volume string) error {
	_, err := d.repeatSnapshot(name, volume)
	return err
}

func (d *driver) snapshot(name, volume string) *spec.Snapshot {
	d.Helper()
	s, err := d.repeatSnapshot(name, volume)
	d.must(err)
	return s
}

func (d *driver) deleteVolume(id string) error {
	_, err := d.DeleteVolume(d.Context(), &spec.DeleteVolumeRequest{VolumeId: id})
	return err
}

func (d *driver) deleteSnapshot(id string) error {
	_, err := d.DeleteSnapshot(d.Context(), &spec.DeleteSnapshotRequest{SnapshotId: id})
	return err
}

// expand returns the volume's new capacity.
func (d *driver) expand(id string, size int64) (int64, error) {
	answer, err := d.ControllerExpandVolume(d.Context(), &spec.ControllerExpandVolumeRequest{VolumeId: id,
		CapacityRange: &spec.CapacityRange{RequiredBytes: size}})
	return answer.GetCapacityBytes(), err
}

// list returns the ids of all volumes, and then of all snapshots.
func (d *driver) list() (ids []string) {
	d.Helper()
	volumes, err := d.ListVolumes(d.Context(), &spec.ListVolumesRequest{})
	d.must(err)
	for _, e := range volumes.Entries {
		ids = append(ids, e.Volume.VolumeId)
	}
	snapshots, err := d.ListSnapshots(d.Context(), &spec.ListSnapshotsRequest{})
	d.must(err)
	for _, e := range snapshots.Entries {
		ids = append(ids, e.Snapshot.SnapshotId)
	}
	return ids
}

func (d *driver) publishAt(id, target string, flags ...string) error {
	_, err := d.NodePublishVolume(d.Context(), &spec.NodePublishVolumeRequest{VolumeId: id, TargetPath: target,
		VolumeCapability: volumeCapability(manyWriters, flags...)})
	return err
}

// publish publishes a volume at a new target.
func (d *driver) publish(id string, flags ...string) (target string) {
	d.Helper()
	target = d.newTarget()
	d.must(d.publishAt(id, target, flags...))
	return target
}

func (d *driver) tryUnpublish(id, target string) error {
	_, err := d.NodeUnpublishVolume(d.Context(), &spec.NodeUnpublishVolumeRequest{VolumeId: id, TargetPath: target})
	return err
}

// unpublish checks that the target is gone afterwards.
func (d *driver) unpublish(id, target string) {
	d.Helper()
	d.must(d.tryUnpublish(id, target))
	_, err := os.Lstat(target)
	d.wantErr("the unpublished target", err, os.ErrNotExist)
}

// usage returns the statistics of a published volume by their unit.
func (d *driver) usage(id, target string) (map[spec.VolumeUsage_Unit]*spec.VolumeUsage, error) {
	answer, err := d.NodeGetVolumeStats(d.Context(), &spec.NodeGetVolumeStatsRequest{VolumeId: id, VolumePath: target})
	byUnit := map[spec.VolumeUsage_Unit]*spec.VolumeUsage{}
	for _, u := range answer.GetUsage() {
		byUnit[u.Unit] = u
	}
	return byUnit, err
}
