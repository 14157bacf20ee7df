// Package releases runs real programs of the releases that are too old to work beside this one.
// Each meeting must end with a refusal that names the remedy, and damage nothing. A cluster that is
// stopped as a whole must start with this version.
package releases
