package access

import (
	"encoding/hex"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// ListServerClients lists the clients that have joined together with servers, and are not shut out.
func ListServerClients(v *state.View) (all []status.ServerClient) {
	index := map[lcfs.ServerID]int{}
	for _, s := range v.Servers() {
		client := ClientOf(v, s.ID)
		if row, _ := v.Server(client); client == "" || row.State == state.ServerLeft {
			continue
		}
		if _, listed := index[client]; !listed {
			index[client], all = len(all), append(all, status.ServerClient{ID: client})
		}
		all[index[client]].Servers = append(all[index[client]].Servers, s.ID)
	}
	row, _ := v.Keyring()
	ring, err := keys.ParseKeyring(row.Data)
	if err != nil || len(ring.Slots()) == 0 { // there is no volume yet
		return all
	}
	creator := ring.Slots()[0].Member()
	for i := range all {
		all[i].MadeVolume = v.Option(state.KeyOfPrefix+string(all[i].ID)) == hex.EncodeToString(creator[:])
	}
	for _, m := range v.LastMounts() { // RecordKey keeps only the first key of a client
		if i, listed := index[lcfs.ServerID(m.Client)]; listed && m.MemberKey == creator {
			all[i].MadeVolume = true
		}
	}
	return all
}
