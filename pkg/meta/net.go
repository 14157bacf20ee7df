package meta

// NetRows returns the net effect of a series of changes: it leaves out each row as often as it was
// both removed and added.
func NetRows(removed, added [][]byte) (lost, gained [][]byte) {
	if len(removed) == 0 || len(added) == 0 {
		return removed, added
	}
	balance := make(map[string]int, len(added))
	for _, row := range added {
		balance[string(row)]++
	}
	for _, row := range removed {
		if balance[string(row)] > 0 {
			balance[string(row)]--
		} else {
			lost = append(lost, row)
		}
	}
	for _, row := range added {
		if balance[string(row)] > 0 {
			balance[string(row)]--
			gained = append(gained, row)
		}
	}
	return lost, gained
}
