// Package nomount tests the commands that need no mount, with real processes: join, ls, get, put
// and sftp. A mount of the same volume shows what they have done.
//
// LCFS_TEST_CLIENTS lists the programs that pass through the same checks, with commas:
//
//	linux     bin/lcfs
//	portable  a build with the tag portable, which has the code of macOS
//	PATH.exe  a build for Windows, under wine; 'scripts/soak windows' prepares WINEPREFIX
//
// Without that variable, the tests use bin/lcfs.
// 'scripts/soak rclone' sets LCFS_TEST_RCLONE for TestRclone.
//
// All tests share one cluster, except that TestDisruptions has one for each program.
package nomount
