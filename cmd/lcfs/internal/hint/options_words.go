package hint

// optionSynonyms has, for an option of lcfs, the names that other programs give it. The first
// option that a command has wins.
var optionSynonyms = []struct{ option, names string }{
	{"json", "j format output o yaml"},
	{"read-only", "r ro"},
	{"foreground", "fg no-daemon nodaemon"},
	{"follow", "F w watch"},
	{"force", "f yes y"},
	{"yes", "f force assume-yes confirm no-confirm noconfirm non-interactive batch"},
	{"dry-run", "preview simulate noop check"},
	{"verbose", "debug log-level"},
	{"config", "c conf config-file"},
	{"ttl", "t expire expires expiry expires-in expiration valid validity duration lifetime timeout"},
	{"uses", "n count max-uses usages reusable"},
	{"role", "r type kind for master chunkserver client"},
	{"roles", "type chunkserver"},
	{"quota", "q s size limit capacity max-size max-bytes bytes space"},
	{"files", "inodes max-files"},
	{"replicas", "copies replication replication-factor goal"},
	{"label", "l name comment description tag host user"},
	{"id", "name node-name hostname"},
	{"from", "s snapshot at time date when since before"},
	{"since", "from after"},
	{"join", "t token token-file invite invitation peer peers"},
	{"init", "cluster-init bootstrap new create"},
	{"listen", "p port bind address addr"},
	{"address", "ip listen bind advertise advertise-addr node-ip host"},
	{"master", "H server servers host url address addr endpoint remote cluster"},
	{"disk", "d data-dir data dir path device storage"},
	{"mount", "volume cluster path mountpoint mount-point"},
	{"data-dir", "repo dir path directory storage disk"},
	{"zone", "rack region site failure-domain"},
	{"memory-limit", "buffer-size max-memory"},
	{"cache-size", "cache no-cache disk-cache cache-limit vfs-cache-max-size"},
	{"cache-dir", "cache-path cache-location"},
	{"subdir", "subdirectory subfolder subpath subvol prefix root"},
	{"map-user", "uid user owner"},
	{"map-group", "gid group"},
	{"keys-from", "key key-file keyfile identity"},
	{"key", "key-file keyfile identity recovery"},
	{"allow-other", "allow-root"},
	{"wait", "timeout"},
	{"endpoint", "socket"},
}

// offValues has the value that stands for --no-OPTION.
var offValues = map[string]string{"snapshots": "off", "quota": "none", "files": "none"}

// argumentNames are the options that other programs have where lcfs takes an argument.
const argumentNames = "name n m message tag label id path dir directory file f output out o to from target dest source src " +
	"mount mountpoint mount-point server node host machine snapshot key recipient project"

const aboutTokens = "'lcfs cluster join' asks for the token at the terminal, or reads a pipe or --token-file; the token names the masters"

// optionAdvice answers options that have no counterpart. Commas separate commands; a row without
// commands holds for all, unless the command has a better answer.
var optionAdvice = []struct{ commands, names, advice string }{
	{"cluster join", "token t join server master url", aboutTokens},
	{"cluster create,cluster join,format", "replicas copies", "run 'lcfs set replicas=N' afterwards"},
	{"cluster create", "name", "a cluster has no name; leave it out"},
	{"cluster create", "nodes masters servers hosts", aboutJoining},
	{"restore", "snapshot target to include path dry-run", aboutRestoring},
	{"restore,backup,offsite add,offsite run,offsite fetch", "volume", "the command covers all volumes; leave it out"},
	{"set", "volume", "'lcfs volume set NAME' changes one volume, and --mount chooses a cluster"},
	{"restore-files", "target to dest output o", "files come back in place; for another place, copy them from .snapshots/NAME"},
	{"snapshot delete,snapshot create", "keep keep-last keep-daily keep-hourly keep-weekly older-than ttl expire", aboutRetention},
	{"snapshot create", "path dir r recursive project", "a snapshot always has the whole volume; leave it out"},
	{"key recovery", "o out output file to", "the copy goes to stdout: 'lcfs key recovery > FILE'"},
	{"mount", "d b daemon background detach", "a mount goes to the background by itself; leave it out"},
	{"mount", "u unmount umount", "did you mean 'lcfs umount'?"},
	{"mount", "rw read-write create mkdir", "leave it out: a mount may write, and creates its volume"},
	{"mount", "t type", "leave it out: 'lcfs mount DIR' needs no type, and a token follows --join"},
	{"mount,chunkserver", "m", "did you mean --master?"},
	{"verify", "all", "give the mount point as PATH, or run 'lcfs scrub'"},
	{"snapshot delete", "all a", "name each snapshot; 'lcfs snapshot list' shows them"},
	{"umount", "all a", "run 'lcfs umount MOUNTPOINT' for each mount"},
	{"status,events,snapshot list,key list,project list,token list", "all a long l detail wide",
		"leave it out: the command shows all, and --json has more details"},
	{"mount", "snapshot at", aboutBrowsing},
	{"mount", "log log-file logfile", "with -f, a mount stays in the foreground and logs to stderr"},
	{"drain", "cancel stop abort undo", aboutUndraining},
	{"project delete", "r rf recursive purge", "the files stay; 'rm -r DIR' removes a project with its files"},
	{"restore-files", "overwrite delete", "leave it out: the old file comes back, and the present one stays beside it"},
	{"mount", "quota size", aboutQuotas},
	{"master,chunkserver", "daemon background detach foreground f", "a server stays in the foreground; 'lcfs cluster' sets up services"},
	{"umount", "f force l lazy z", "leave it out: 'lcfs umount' removes a dead mount, too; 'umount -l' detaches a busy one"},
	{"drain,server drain", "ignore-daemonsets temporary maintenance timeout grace-period", aboutMaintenance},
	{"events", "tail n last lines limit", "use --since 2h or --follow, or pipe the output to tail"},
	{"events", "errors level severity type kind grep filter server node host machine until",
		"filter the output with grep; 'lcfs status' shows the present problems"},
	{"status", "servers nodes masters chunkservers mounts disks space health human human-readable",
		"leave it out: the command shows all"},
	{"mount", "a", "'mount -a', without 'lcfs', mounts all of /etc/fstab; 'lcfs mount --replace --all' upgrades all mounts"},
	{"cluster remove,cluster leave", "dry-run n", "leave it out: at a terminal, the command shows its plan and asks"},
	{"clone", "from snapshot at", aboutBrowsing},
	{"key invite", "uses count", "an invitation is for one machine: run the command for each"},
	{"drain", "force f", "'lcfs server remove NAME' takes a server out at once"},
	{"status", "watch w follow f", "use 'watch lcfs status', or 'lcfs events --follow'"},
	{"dashboard", "port p listen", "the page has the address of 'lcfs master --https ADDRESS'"},
	{"verify,scrub", "repair fix deep full read-data", "leave it out: all data is read, and the cluster repairs by itself"},
	{"verify,warm,clone,restore-files", "r R a recursive", "leave it out: the command takes a directory with all that is in it"},
	{"token revoke", "all a", "'lcfs token revoke' alone takes back all tokens"},
	{"", "password passphrase password-file passfile extpass encrypt", aboutPasswords},
	{"", "master server host", "the command works only on this machine: run it where the master or the mount runs"},
	{"", "yes y force f", "the command asks no question; leave it out"},
	{"", "quiet q silent", "leave it out, and redirect the output"},
	{"", "version V", "did you mean 'lcfs version'?"},
}

// surplusAdvice answers an argument too many, for commands that take an option in its place.
var surplusAdvice = map[string]string{
	"mount":           "name a cluster with --master HOST, a further volume with --volume NAME, or the place of a local volume with --data-dir DIR",
	"master":          "name its directory with --data-dir DIR",
	"chunkserver":     "name its directory with --disk DIR",
	"cluster create":  "a cluster has no name, disks follow --disk, and other machines run 'lcfs cluster join'",
	"cluster leave":   "run it on that machine",
	"sync":            "it only makes written data durable; cp -a or rsync copies files",
	"status":          "'lcfs status' alone shows all",
	"drain":           "name one server at a time, for example: lcfs drain chunkserver-2",
	"dashboard":       "'lcfs dashboard' alone prints the address of the page, which each master serves",
	"key rotate":      "'lcfs key rotate' alone changes the key for all machines, and 'lcfs key remove LABEL' takes one out",
	"token create":    "write --role master, chunkserver or client, and --ttl TIME",
	"key invite":      "name the machine with --label NAME",
	"key add":         "name the machine with --label NAME",
	"key show":        "'lcfs key list' shows the keys of all machines",
	"project create":  "limits are options, as in 'lcfs project create DIR --quota 500G'",
	"project set":     "limits are options, as in 'lcfs project set DIR --quota 500G'",
	"snapshot create": "a snapshot has the whole volume: 'lcfs snapshot create NAME', with quotes around a name with spaces",
	"events":          "choose the time with --since 2h, or add --follow",
	"scrub":           "'lcfs scrub' reads all disks, and 'lcfs verify PATH' checks some files",
	"format":          "no disk needs it: 'lcfs mount DIR' makes a volume, and 'lcfs cluster create --disk DIR' a cluster; " + aboutDisks,
	"restore":         aboutRestoring,
	"backup":          "'lcfs backup FILE' saves the masters' metadata, 'lcfs snapshot create' keeps the state of files, and cp -a or rsync copies them elsewhere",
}

// missingAdvice answers too few arguments, where another command may be meant.
var missingAdvice = map[string]string{
	"key create":     "'lcfs key invite' lets another machine in",
	"cluster remove": aboutDestroying,
	"info":           aboutStatus,
	"restore":        aboutRestoring,
}
