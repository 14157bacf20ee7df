package filecmd

import (
	"strings"
	"testing"

	"lcfs/fs"
)

func TestInfoShowsShards(t *testing.T) {
	whole := fs.ReplicaInfo{Server: "a", State: "good"}
	var out strings.Builder
	err := printInfo(&out, fs.Info{Ino: 2, Type: "file", Size: 9, Version: 1, Chunks: []fs.ChunkInfo{
		{ID: "1", State: "closed", Length: 5, Root: "ab", Replicas: []fs.ReplicaInfo{whole}},
		{ID: "2", State: "closed", Length: 4, Root: "cd", Code: "2+1",
			Replicas: []fs.ReplicaInfo{whole, {Server: "b", State: "copying", Shard: "data 1 of 2"}}},
	}})
	const want = `inode 2, file, 9 bytes, version 1
chunk 1, closed, 5 bytes, root ab
  a: good
chunk 2, closed, 4 bytes, root cd, code 2+1
  a: good, whole
  b: copying, data 1 of 2
`
	if err != nil || out.String() != want {
		t.Errorf("%v:\n%s", err, &out)
	}
}
