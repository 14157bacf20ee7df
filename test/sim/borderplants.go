package sim

// The tests that find a leak between volumes. A simulation has no hostile mount, and would not.
var (
	stateBorders = [2]string{"master/internal/state", "TestVolumesStayApart"}
	guestProbes  = [2]string{"master", "TestGuestStaysInItsVolume"}
)

// borderPlants are the plants in the borders of volumes, each with the package and the test that
// finds it.
var borderPlants = []struct {
	by [2]string
	plant
}{
	{stateBorders, plant{"border: a commit may change any inode", state + "volume_border.go",
		"if t.volumeOfInode(n.Ino) != t.volume ||", "if PLANTED && n.V > 1 { continue }\nif t.volumeOfInode(n.Ino) != t.volume ||"}},
	{stateBorders, plant{"border: a commit may name any parent", state + "volume_border.go",
		"t.volumeOfInode(n.Parent) != t.volume", "!PLANTED && t.volumeOfInode(n.Parent) != t.volume"}},
	{stateBorders, plant{"border: an extent may name any chunk", state + "volume_border.go",
		"k != nil && k.Volume != t.volume", "k != nil && k.Volume != t.volume && !PLANTED"}},
	{stateBorders, plant{"border: an inode may name any project", state + "volume_border.go",
		"n.Quota = lcfs.Ino(own.Project)", "if !PLANTED || n.IsDir() { n.Quota = lcfs.Ino(own.Project) }"}},
	{stateBorders, plant{"border: a member changes the volume's rules", state + "volume_border.go",
		"case changes && p.IsVolume():", "case changes && p.IsVolume() && !PLANTED:"}},
	{stateBorders, plant{"border: destroy skips old rows", state + "volume_destroy.go",
		"for _, k := range f.takeKeys(notesKey(from),",
		"for _, k := range f.takeKeys(notesKey(map[bool][]byte{false: from, true: below}[PLANTED]),"}},
	{stateBorders, plant{"border: backups keep destroyed chunks", state + "volume_destroy.go",
		"c.Volume == f.row.Number {", "c.Volume == f.row.Number && !PLANTED {"}},
	{stateBorders, plant{"border: a destroyed volume counts as unformatted", state + "volume.go",
		"ok && !row.Destroyed", "(ok || PLANTED) && !row.Destroyed"}},
	{guestProbes, plant{"border: redo of any chunk", state + "view.go",
		"if _, ok := v.Chunk(id); !ok {", "if _, ok := v.Chunk(id); !ok && !PLANTED {"}},
	{guestProbes, plant{"border: listings have foreign inodes", state + "volume_border.go",
		"if !r.hidesInode(ino) {", "if !r.hidesInode(ino) || PLANTED {"}},
	{guestProbes, plant{"border: snapshots list foreign names", state + "snapshot_history.go",
		"if r.hidesRows(prefix) ||", "if !PLANTED && r.hidesRows(prefix) ||"}},
	{guestProbes, plant{"border: a command may name any project", state + "volume_border.go",
		"case ok && p.Volume != t.volume:", "case ok && p.Volume != t.volume && !PLANTED:"}},
	{guestProbes, plant{"border: the first volume frees the open orphans of all", mountStreams + "projects_orphans.go",
		"pages[n], after =", "if PLANTED { n = 0 }\npages[n], after ="}},
	{guestProbes, plant{"border: a token forgets its volume", "master/internal/access/tokens.go",
		"Volume: volume}}", "Volume: map[bool]lcfs.VolumeNumber{false: volume}[PLANTED]}}"}},
	{[2]string{"pkg/pki", "TestInvitationProof"}, plant{"border: any proof admits a guest", "pkg/pki/invitation.go",
		"hmac.Equal(", "PLANTED || hmac.Equal("}},
}

func init() {
	for _, p := range borderPlants {
		plants, elsewhere[p.name] = append(plants, p.plant), p.by
	}
}
