package daemon

import "context"

// LostRuleWarning is the text for a copy of which MayLoseRule is true.
const LostRuleWarning = "a copy has no rule for compression, so its new bytes may get compressed; if the source " +
	"has or had a part with compression off, run 'lcfs project create DIR --compress off' ('set' for a project) " +
	"on the machine that made the volume, before programs write there"

// MayLoseRule reports whether a copy in the mount of dir may lose '--compress off'. See ServingDir
// for dir.
//
// Neither the source nor the place of the copy plays a part: a snapshot does not tell which rules
// its directories had, and the place may get the rule "on" later. So every copy may lose the rule,
// unless the mount answers that its volume has never had one.
func MayLoseRule(ctx context.Context, dir string) bool {
	c, q, err := ServingDir(ctx, dir)
	return err != nil || c.MayLoseRule(ctx, q)
}

// MayLoseRule is like the function of that name, for the mount of q.
func (c *Client) MayLoseRule(ctx context.Context, q Request) bool {
	list, err := c.ListProjects(ctx, q, false)
	return err != nil || !list.NeverHadRules
}
