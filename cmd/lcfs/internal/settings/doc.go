// Package settings finds the value of each flag: on the command line, else in the environment as
// LCFS_KEY, else in the configuration file. It also knows the default directories, the settings
// that this machine's services run with, and /etc/fstab.
//
// IsSetting says which flags are settings. Configure refuses an unknown key or a relative path in
// the file, so that a typing error never selects other data.
package settings
