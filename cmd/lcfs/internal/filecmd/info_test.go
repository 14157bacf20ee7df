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
	}}, []string{"b"})
	const want = `inode 2, file, 9 bytes, version 1
chunk 1, closed, 5 bytes, root ab
  a: good
chunk 2, closed, 4 bytes, root cd, code 2+1
  a: good, whole
  b: copying, data 1 of 2; but this chunkserver does not answer
`
	if err != nil || out.String() != want {
		t.Errorf("%v:\n%s", err, &out)
	}
}

func TestSafetySentence(t *testing.T) {
	for want, s := range map[string]fs.Safety{
		"safe: the bytes survive the loss of any 2 chunkservers": {Chunks: 1, Spare: 2},
		"saved, with fewer replicas than wanted":                 {Chunks: 2, Spare: 1, Thin: 1},
		"saved, but at risk":                                     {Chunks: 1, Thin: 1},
		"saved, but one failed disk":                             {Chunks: 1},
		"saved on the masters":                                   {Spare: 3},
		"not saved":                                              {Chunks: 1, Spare: 2, Unsaved: true},
		"not saved: the servers":                                 {Chunks: 1, Spare: 2, Losses: 1},
		"not safe: some bytes":                                   {Chunks: 1, Spare: -1, Thin: 1},
		"not safe: 1 name":                                       {Chunks: 1, Spare: 2, Faults: 1},
	} {
		if got := describeSafety("file", s); !strings.HasPrefix(got, "This file is "+want) {
			t.Errorf("%+v gives %q", s, got)
		}
	}
	const want = "A part of this large directory has 9 files with 2 KiB. That part is safe"
	got := describeSafety("directory", fs.Safety{Files: 9, Bytes: 2048, Chunks: 1, Spare: 1, IsPartial: true})
	if !strings.HasPrefix(got, want) {
		t.Errorf("a large directory gives %q", got)
	}
}
