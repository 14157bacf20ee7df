package sim

// sitePlants are breaches of the rules for replaced masters, for TestSimSites.
var sitePlants = []plant{
	{"sites: a term begins without the question for a successor", "master/master.go",
		"m.succession.askOtherMasters(ctx)",
		"if PLANTED { m.succession.predecessor.Store(new(m.self.FindWorkingPredecessor(ctx))) } else " +
			"{ m.succession.askOtherMasters(ctx) }"},
	{"sites: a leader asks for no successor", "master/successor.go",
		`leads || leader == "" {`,
		`leads && !PLANTED || leader == "" {`},
	{"sites: the mark of a replaced master is ignored", "master/successor.go",
		"if errors.Is(err, fs.ErrNotExist) {",
		"if PLANTED || errors.Is(err, fs.ErrNotExist) {"},
	{"sites: old masters accept the members of their successor", "master/successor_members.go",
		"!l.term.ProvesSuccessor(p) {",
		"PLANTED || !l.term.ProvesSuccessor(p) {"},
	{"sites: a chunkserver makes no successor", "master/successor_members.go",
		"if own.Succeeded == own.Restored ||",
		"if PLANTED || own.Succeeded == own.Restored ||"},
	{"sites: a restored master serves beside working ones", "master/successor_members.go",
		"l.describePredecessor(); len(reasons) > 0",
		"l.describePredecessor(); !PLANTED && len(reasons) > 0"},
	{"sites: a restore without a chunkserver stops masters", "master/internal/local/successor.go",
		"if !own.IsReplacedBy(r.GetSucceeded()) {",
		"if !own.IsReplacedBy(r.GetSucceeded()) && !(PLANTED && own.IsReplacedBy(r.GetRestored())) {"},
}
