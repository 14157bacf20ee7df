package hint

const removeWords = "remove delete rm del destroy drop erase forget purge prune revoke kick evict unset clear"

// synonyms has, for a word of a command or of foreignCommands, the words that may stand for it.
var synonyms = map[string]string{
	"create":   "add new make mk take init generate gen issue bootstrap setup save",
	"add":      "new grant allow authorize",
	"remove":   removeWords,
	"delete":   removeWords,
	"revoke":   removeWords + " cancel expire invalidate",
	"list":     "ls show get view print display describe inspect info status usage report tree",
	"show":     "get info print public pubkey id fingerprint",
	"set":      "change update edit modify resize",
	"rename":   "mv move label relabel",
	"diff":     "compare changes",
	"schedule": "policy retention auto cron enable disable on off set config",
	"rotate":   "renew rekey change replace regenerate",
	"replace":  "rotate renew regenerate reset",
	"recovery": "backup export save dump paper",
	"restore":  "recover import load",
	"invite":   "share invitation enroll enrol",
	"join":     "connect attach register",
	"leave":    "reset quit exit uninstall",
	"start":    "stop restart reload run up down enable disable shutdown kill serve",

	"snapshot":    "snap checkpoint",
	"project":     "quota dataset subvolume subvol limit setquota",
	"key":         "user member client auth access laptop device identity keyring",
	"server":      "node host machine peer osd mon mds brick master chunkserver agent worker",
	"cluster":     "swarm",
	"volume":      "vol fs filesystem pool repo",
	"authority":   "ca cert certificate tls pki",
	"config":      "conf configure configuration setting option property",
	"chunkserver": "agent worker chunk storage datanode",
	"status":      "health healthcheck state stat ps ping doctor summary overview",
	"top":         "iostat iotop htop slow",
	"events":      "event log history journal audit tail watch",
	"dashboard":   "ui web webui gui console page monitor",
	"drain":       "decommission evacuate cordon retire out offline",
	"umount":      "unmount detach eject disconnect lock close",
	"mount":       "attach open unlock",
	"verify":      "fsck validate checksum",
	"warm":        "warmup prefetch preload fetch pin",
	"clone":       "cp copy duplicate reflink",
	"sync":        "flush fsync commit",
	"info":        "inspect describe fileinfo locate where stat",
	"backup":      "dump export",
	"offsite":     "remote cloud mirror replicate destination",
}

// Advice that several tables give.
const (
	aboutRestoring   = "'lcfs restore-files PATH --from SNAPSHOT' brings files back"
	aboutChanges     = "'lcfs log PATH' lists the changes of files, and .snapshots in each directory has the earlier versions"
	aboutJoining     = "a server joins with 'lcfs cluster join' and a token of 'lcfs token create'; a laptop needs 'lcfs key invite'"
	aboutPasswords   = "a volume opens with this machine's key, not with a password; 'lcfs key invite' gives one, and 'lcfs key recovery' makes a copy with a new passphrase"
	aboutRetention   = "'lcfs snapshot schedule daily=7' says how many snapshots stay, and 'lcfs snapshot delete NAME' deletes one"
	aboutLeaving     = "'lcfs cluster remove NAME' takes a machine out, and 'lcfs cluster leave' lets this one start over"
	aboutBrowsing    = "each directory of a mount has its snapshots in .snapshots/NAME; 'lcfs clone' and cp copy from there"
	aboutUndraining  = "interrupt 'lcfs drain', and the server stays; after its end, the machine has to join again"
	aboutMaintenance = "for maintenance, just stop or reboot one machine at a time; 'lcfs drain' and 'lcfs cluster remove' take it out for good"
	aboutStatus      = "'lcfs status' shows servers, mounts, space and health"
	aboutDestroying  = "'lcfs cluster leave --force' on each machine destroys a whole cluster with its files: see docs/03-cluster.md"
	aboutDisks       = "a further disk goes into the setting lcfs-chunkserver.disk: see docs/08-space.md"
	aboutQuotas      = "'lcfs project create DIR --quota SIZE' gives a quota, 'lcfs project set DIR --quota SIZE' changes it, and 'lcfs project list' shows all"
)

// groupAdvice answers a word behind a group that is no command, and may be an argument.
var groupAdvice = map[string]string{
	"snapshot": "'lcfs snapshot create NAME' takes one",
	"project":  "'lcfs project create DIR --quota SIZE' makes one, and 'lcfs project list' shows all",
	"key":      "'lcfs key invite' lets a machine in",
	"server":   "'lcfs status' lists the servers, and 'lcfs cluster join' adds a machine",
	"cluster":  "'lcfs status' shows the cluster",
	"offsite":  "'lcfs offsite add DEST' saves a destination, and 'lcfs offsite run DEST' makes a copy now",
}

// pathAdvice answers an unknown command that comes with a path.
var pathAdvice = []struct{ words, advice string }{
	{"list dir tree del move rename rmdir ln chmod chown grep",
		"a mount is an ordinary directory: use ls, cp, mv, rm and the like there, without 'lcfs'"},
	{"du df usage size summary", "use du or df there, without 'lcfs'; 'lcfs project list' shows the use of quotas"},
	{"getgoal getstripe checkfile", "did you mean 'lcfs info'?"},
	{"history versions logs audit", aboutChanges},
}

// foreignCommands has what users of restic, zfs, ceph, k3s, docker, JuiceFS, gocryptfs and
// systemctl type. Commas separate phrases. The two words of a phrase may come in either order.
var foreignCommands = []struct{ phrases, advice string }{
	{"server|cluster|volume|mount|disk|session list|status, df|du|space|usage|capacity|sessions|" +
		"servers|nodes|masters|chunkservers|machines|hosts|peers|mounts|disks|leader, " +
		"cluster server|members, drain status|list", aboutStatus},
	{"authority status|list|check|expiry", "certificates renew by themselves, and 'lcfs status --json' has their ends; 'lcfs authority replace' replaces all"},
	{"maintenance|reboot|cordon|noout, server|cluster maintenance|reboot|cordon", aboutMaintenance},
	{"bench|benchmark|perf|profile", "lcfs has no such command: use fio or dd in a mount, and see 'lcfs top'"},
	{"leader elect|transfer|change, master promote|failover|elect|stepdown", "the masters elect their leader by themselves; restart the leader's service for another"},
	{"server|cluster rename", "a server keeps its name; a machine has the name that hostname prints when its servers start"},
	{"blame|who|changelog", aboutChanges},
	{"history|audit", "'lcfs events' has the cluster's history, and 'lcfs log PATH' that of files"},
	{"logs, server|cluster|mount logs|log", "'lcfs events' has the cluster's history, and 'lcfs log PATH' that of files; 'journalctl -u lcfs-master' and /var/log/lcfs have the logs"},
	{"list|ls|show", aboutStatus + "; see also 'lcfs snapshot list', 'lcfs key list', 'lcfs project list' and 'lcfs token list'"},
	{"snapshots", "did you mean 'lcfs snapshot list'?"},
	{"keys|users|members|clients", "did you mean 'lcfs key list'?"},
	{"projects|quotas", "did you mean 'lcfs project list'?"},
	{"tokens", "did you mean 'lcfs token list'?"},
	{"whoami", "did you mean 'lcfs key show'?"},
	{"keygen", "did you mean 'lcfs key create'?"},
	{"join|get|cluster token", "did you mean 'lcfs token create'?"},
	{"help|man|manual|?|commands|docs", "see 'lcfs --help', or 'lcfs help COMMAND'"},
	{"completion|autocomplete", "'lcfs completion bash' prints the script for that shell"},
	{"init|setup|install|bootstrap|mkfs",
		"'lcfs mount DIR' makes a volume on this machine, and 'lcfs cluster create' a cluster of several"},
	{"master init", "'lcfs cluster create' sets up the services, and 'lcfs master --init' runs a first master by hand"},
	{"join|login, server add|create|join|probe, cluster add|invite|expand|grow", aboutJoining},
	{"destroy|uninstall|teardown|wipe, cluster destroy|teardown|wipe", aboutDestroying},
	{"volume remove", "'lcfs volume destroy NAME' deletes a further volume with all its files"},
	{"volumes", "'lcfs volume list' shows the further volumes, and 'lcfs status' the cluster"},
	{"node|machine|host remove, server leave", aboutLeaving},
	{"server replace", "'lcfs cluster remove NAME' takes the old machine out, and 'lcfs cluster join' adds the new one"},
	{"disk, disk add|remove|replace", "the disks of a server are the option --disk of 'lcfs chunkserver' and 'lcfs cluster join'; " + aboutDisks},
	{"chunkserver add", aboutJoining + "; " + aboutDisks},
	{"start|service|daemon, server|cluster start",
		"systemctl starts and stops lcfs-master and lcfs-chunkserver, which run 'lcfs master' and 'lcfs chunkserver'; a mount has 'lcfs mount' and 'lcfs umount'"},
	{"upgrade|update|remount, cluster|server upgrade, self update",
		"install the new package and restart the servers one by one; 'lcfs mount --replace DIR' renews a running mount"},
	{"rollback|revert|undelete|recover|trash, snapshot restore|rollback|revert", aboutRestoring},
	{"snapshot mount|browse|clone|send|export|cat", aboutBrowsing},
	{"snapshot hourly|daily|weekly", aboutRetention},
	{"undrain|uncordon, drain cancel|stop, server undrain|uncordon", aboutUndraining},
	{"accept, key|invite accept|join", "run 'lcfs mount --join - DIR' or 'lcfs join -', and paste the invitation"},
	{"token rotate", "'lcfs token revoke' takes back all tokens, and 'lcfs token create' makes a new one"},
	{"forget|prune|expire, snapshot prune|expire|keep|cleanup", aboutRetention},
	{"snapshot rename|tag|hold", "a snapshot keeps its name; 'lcfs snapshot create NAME' takes one that stays"},
	{"quota, project quota", aboutQuotas},
	{"project rename", "mv renames a project, and 'lcfs project set DIR --label TEXT' changes its label"},
	{"config|get|unset, config list|set, cluster config|set",
		"'lcfs set' shows the cluster's settings, and 'lcfs set KEY=VALUE' changes one"},
	{"replicas|replication|copies|setgoal|scale", "'lcfs set replicas=3' chooses the number of copies, and 'lcfs project set DIR --replicas 3' that of one directory"},
	{"balance|rebalance|balancer", "the cluster balances by itself; 'lcfs set balance=fast' hurries it"},
	{"coding|erasure|ec, coding|erasure|ec enable", "'lcfs set coding=on' turns erasure coding on"},
	{"check", "'lcfs verify PATH' checks files, 'lcfs scrub' all disks, and 'lcfs status' shows the health"},
	{"repair|heal|fix|resilver|rebuild", "the cluster repairs by itself: 'lcfs status' shows the progress, and 'lcfs scrub' finds damage"},
	{"scrub start|status|cancel", "'lcfs scrub' alone runs a scrub in the foreground, and Ctrl-C ends it; 'lcfs status' and 'lcfs events' show the damage that was found"},
	{"cleanup|clean|tidy", "'lcfs clean-up' removes the files that were set aside; the cluster frees space by itself"},
	{"gc|trim|vacuum|reclaim", "'lcfs compact' frees garbage now; 'lcfs snapshot list' shows what snapshots keep"},
	{"passwd|password|passphrase, key|change passwd|password|passphrase", aboutPasswords},
	{"cache clean|purge|flush|drop|prune|delete|remove|rm|reset|evict", "'lcfs cache clear' deletes the disk cache"},
	{"cache list|ls|show|info|stats|usage", "'lcfs cache status' shows the disk cache"},
	{"cache warm|warmup|fill|add|prefetch|pin", "write 'lcfs warm PATH'"},
	{"cache on|off|enable|disable|set|size|resize", "'lcfs mount --cache-size 20G DIR' sets the size, and 0 turns the cache off"},
	{"key recover", "'lcfs key recovery' makes a copy of the key, and 'lcfs key restore FILE' puts it back"},
	{"backup create|now|start", "write 'lcfs backup FILE'"},
	{"backup restore", "'lcfs restore FILE' brings back the masters; " + aboutRestoring},
	{"backup schedule|enable|disable|daily", "'lcfs set backup-every=1d' says how often the masters back up"},
	{"backup verify|check|test", "docs/09-backups.md says how to try a backup"},
	{"backups, backup list", "'lcfs status' shows the newest backups, and 'lcfs backup FILE' makes one"},
	{"offsite now|start|sync|push|send|copy|backup|upload", "did you mean 'lcfs offsite run'?"},
	{"offsite verify|test|scrub", "did you mean 'lcfs offsite check'?"},
	{"offsite init|setup|set|schedule|enable", "'lcfs offsite add DEST --every 1d' saves a destination, or changes it"},
	{"offsite prune|forget|expire|keep", "each run deletes the expired copies; 'lcfs offsite run DEST --keep daily=7' changes the rule"},
	{"offsite restore|mount", "'lcfs restore DEST' brings back a cluster, and 'lcfs mount --offsite DEST DIR' shows the files of a copy"},
	{"upload|download|push|pull", "'lcfs put' and 'lcfs get' copy files without a mount"},
	{"cat|find|touch|rmr|encrypt|decrypt|send|receive",
		"'lcfs mount DIR' gives an ordinary directory, which encrypts its files; use cp, cat and the like there"},
	{"metrics|prometheus", "servers have /metrics at their --http address, mounts with 'lcfs mount --metrics ADDRESS'"},
	{"gateway|s3|nfs|smb|webdav", "other programs serve these protocols from a directory of 'lcfs mount'; see docs/gateways"},
}
