package status

import (
	"slices"
	"strings"

	"lcfs/pkg/lcfs"
)

const maxCauses = 2 // servers that a headline names

// Headline says why the cluster is not healthy, or returns "". It gives the worst reason. If that
// reason concerns no server, the first reasons that do follow, as they are its likely cause.
func (c *Cluster) Headline() string {
	if Severity(c.Health) <= Severity(Healthy) || len(c.Reasons) == 0 || c.OnlyVolume != "" {
		return ""
	}
	parts := []string{c.findingWithHost(c.Reasons[0])}
	for _, r := range c.Reasons[1:] {
		if c.Reasons[0].Server == "" && r.Server != "" && r.Health != Healthy && len(parts) <= maxCauses {
			parts = append(parts, c.findingWithHost(r))
		}
	}
	return strings.Join(parts, "; ")
}

// findingWithHost returns the finding of a reason, with the machine behind the name of its server.
func (c *Cluster) findingWithHost(r Reason) string {
	name, words := c.nameOf(r.Server), strings.Split(r.What, " ")
	onHost := strings.TrimPrefix(name, string(r.Server)) + " "
	if strings.HasPrefix(r.What, "machine ") {
		return r.What
	}
	if i := slices.Index(words, string(r.Server)); i >= 0 && !strings.Contains(r.What, name) &&
		!strings.Contains(r.What, onHost) {
		words[i] = name
	}
	return strings.Join(words, " ")
}

func (c *Cluster) nameOf(id lcfs.ServerID) string {
	if i := slices.IndexFunc(c.Masters, func(m Master) bool { return m.ID == id }); i >= 0 {
		return c.Masters[i].Name()
	}
	if i := slices.IndexFunc(c.Chunkservers, func(s Chunkserver) bool { return s.ID == id }); i >= 0 {
		return c.Chunkservers[i].Name()
	}
	return string(id)
}
