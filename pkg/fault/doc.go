// Package fault provides fault points: named places at which a test can make a write path fail,
// block, stand still or die.
//
// A component takes a *Set in its Config and calls it at each point:
//
//	if err := cfg.Fault.At("consensus.log.sync"); err != nil {
//
// A nil Set returns nil and costs one comparison. Names have the form part.thing.verb. In a real
// process, cmd passes an environment variable to Parse. The variable lists points with their
// actions, or names a directory in which a test arms points while the process runs.
package fault
