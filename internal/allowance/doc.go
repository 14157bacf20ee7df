// Package allowance says how much metadata a project may have, and what each row of it costs. The
// masters count by these numbers, and a mount estimates by them. Other numbers would give commands
// in the masters' log another effect.
package allowance
