package fakemaster

import (
	"math"

	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// answerTree answers a Get with List.tree: whole directories, breadth first, up to the limit.
func (m *Master) answerTree(c *Conn, l *wire.List) *wire.Rows {
	answer := &wire.Rows{}
	for queue, left := []uint64{l.Ino}, int(l.Limit); len(queue) > 0 && left > 0; queue = queue[1:] {
		rows := m.answerGet(c, &wire.Get{List: &wire.List{Ino: queue[0], Inodes: true, Limit: math.MaxUint16}})
		if len(rows.Dentries) > left {
			answer.Tree = append(answer.Tree, &wire.Listing{Ino: queue[0], Count: uint32(len(rows.Dentries))})
			continue
		}
		answer.Tree, left = append(answer.Tree, &wire.Listing{Ino: queue[0], Rows: rows}), left-len(rows.Dentries)
		for _, row := range rows.Dentries {
			if d := mustParseDentry(row); d.Type == meta.TypeDir>>12 {
				queue = append(queue, uint64(d.Ino))
			}
		}
	}
	return answer
}
