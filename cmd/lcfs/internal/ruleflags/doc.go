// Package ruleflags reads the options for the quota and the rules of a project or a volume.
package ruleflags
