// Command mutate plants small bugs in changed code, and lists those that no test finds.
// 'scripts/soak mutate' runs it in the root of the tree, and 'scripts/soak -h' has its arguments.
//
// A condition is a whole expression of && and ||. A bug drops one operand: the program still
// evaluates the operand, but ignores its value. Each changed condition is equally likely in a draw,
// and so is each of its operands. A bug's name depends on its file, function and condition, and on
// no line number.
//
// The bugs go into a copy of the tree, because tests find bin/lcfs by its path. All bugs are in one
// build. The variable MUTATE_BUGS switches them on; a process that does not inherit it has no bug.
//
// Each top-level test runs in its own process, first without a bug. This run records the operands
// that counted: those that were false beside && or true beside ||. No other bug can change the
// test, so only these are tried. A test is evidence only if it passes in this run, and this run
// also sets its time limit. The test finds a bug if it then fails with the bug, passes without it,
// and fails with it again.
//
// The exit status is 0 if the tests find all bugs, 1 if a bug survives, and 2 after an error.
package main
