package sessions

import "testing"

// twoMounts begins a script. The mount b waits for a lease of a, and then both fall silent.
const twoMounts = `
		0    hello a     -> grant a 1
		0    hello b     ->
		1    silent a    ->
		1    reads b     -> false, recall a 1
		3    silent b    ->`

func TestCutOffLeaderEndsNobody(t *testing.T) {
	run(t, "", twoMounts+`
		10.5 tick        ->
		30   locked a    ->
		31   hello b     ->
		40   hello a 1   -> kept=true
		45   tick        ->`)
	run(t, "a b", `
		30   hello b     ->
		39   tick        ->
		40   tick        -> end a`)
}

func TestGraceAfterOutageEnds(t *testing.T) {
	run(t, "", twoMounts+`
		31   beat b      ->
		40   tick        ->
		41   tick        -> end a`)
	// A bad link of b delays the end only once.
	run(t, "", twoMounts+`
		8    beat b      ->
		8    silent b    ->
		16   beat b      ->
		18   tick        -> end a`)
}

func TestNewMountWaitsOnlyAfterStall(t *testing.T) {
	run(t, "", twoMounts+`
		30   hello c     -> end a`)
	run(t, "", twoMounts+`
		30   stalled - 28 ->
		30   hello c      ->
		31   silent c     ->
		55   stalled - 20 ->
		55   beat c       ->
		59   tick         ->
		60   tick         -> end a`)
}

func TestLongStallEndsNobody(t *testing.T) {
	run(t, "", twoMounts+`
		7202 stalled - 7200 ->
		7202 hello b        ->
		7205 beat a         ->
		7230 tick           ->`)
}

func TestStallOfNewLeader(t *testing.T) {
	run(t, "a b", `
		0    hello b      ->
		6    silent b     ->
		26   stalled - 20 ->
		26   beat b       ->
		29   tick         ->
		30   tick         -> end a`)
}

func TestPauseEndsNobody(t *testing.T) {
	run(t, "", twoMounts+`
		4    pause       ->
		7200 tick        ->
		7201 resume      ->
		7201 hello b     ->
		7210 tick        ->
		7211 tick        -> end a`)
	// The leader is new, and the mounts come back one after another.
	run(t, "a b c", `
		0    pause       ->
		7200 resume      ->
		7201 hello a     ->
		7209 hello b     ->
		7218 tick        ->
		7219 tick        -> end c`)
}
