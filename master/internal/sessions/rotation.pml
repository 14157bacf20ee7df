/* The rotation of write leases, for spin 6.5: two mounts, two directories, and open files.
 *
 * lease.pml has the messages and the faults; here the leader and a mount act in one step. The
 * mounts go on for ever. A deadlock shows when they stop beginning new work. Starvation shows as a
 * count of the holds that pass a waiting turn.
 *
 * lease_test.go runs this, also without each of the guards below (-DNO_…).
 */

/* Sets of directories are the numbers 0 to 3. */
byte open[2];      /* the mount has a file open there, with bytes to commit */
byte lease[2];     /* its write leases */
byte returning[2]; /* the leases among them whose hold is over */
byte owes[2];      /* the return waits for commits of the open files there */
byte turn[2];      /* the directories of its waiting turn, which asks for write leases */
byte listed[2];    /* the grants have listed open files there */
byte first;        /* the mount that is ahead in the queues */
byte passed[2];    /* holds that have begun in the way of its waiting turn */
bool closing;      /* programs begin no further operation */
hidden byte gifts;

#define OTHER(m) (1 - (m))
#define WANTED(m) (turn[m] | owes[m])

#ifdef NO_RESERVATION
#define RESERVED(m) 0
#else
#define RESERVED(m) (first != m -> WANTED(OTHER(m)) : 0)
#endif
#ifdef NO_OPEN_RULE
#define BARRED(m) 0
#else /* invariant 3 */
#define BARRED(m) ((open[m] & lease[OTHER(m)]) != 0 -> open[OTHER(m)] : 0)
#endif
#ifdef NO_PASSING
#define REFUSED(m) (lease[OTHER(m)] | turn[OTHER(m)])
#else /* a turn that waits for a lease refuses no commit; any other turn ends by itself */
#define REFUSED(m) lease[OTHER(m)]
#endif

/* The turn takes its gifts, makes its change and ends. */
inline take_turn(m) {
	gifts = turn[m] & ~lease[m] & ~RESERVED(m) & ~BARRED(m);
	lease[m] = lease[m] | gifts;
#ifndef NO_LIST
	listed[m] = listed[m] | gifts & open[OTHER(m)];
#endif
	assert((lease[m] & open[OTHER(m)] & ~listed[m]) == 0);
	turn[m] = 0;
	passed[m] = 0;
	passed[OTHER(m)] = passed[OTHER(m)] + ((turn[OTHER(m)] & gifts) != 0);
	assert(passed[OTHER(m)] <= 1);
#ifndef NO_ROTATION
	first = OTHER(m)
#endif
}

#define MAY_ASK(m, dirs) (!closing && turn[m] == 0 && (dirs & ~lease[m]) != 0)
#define MAY_OPEN(m, dir) (!closing && (dir & (open[m] | lease[OTHER(m)])) == 0)
#define MAY_CLOSE(m, dir) (!closing && (dir & open[m] & ~owes[m]) != 0)

proctype mount(byte m) {
end:	do
	:: d_step { MAY_OPEN(m, 1) -> open[m] = open[m] | 1 }
	:: d_step { MAY_OPEN(m, 2) -> open[m] = open[m] | 2 }
	:: d_step { MAY_CLOSE(m, 1) -> open[m] = open[m] & 2 }
	:: d_step { MAY_CLOSE(m, 2) -> open[m] = open[m] & 1 }
	:: d_step { MAY_ASK(m, 1) -> turn[m] = 1 }
	:: d_step { MAY_ASK(m, 2) -> turn[m] = 2 }
	:: d_step { MAY_ASK(m, 3) -> turn[m] = 3 }
	:: d_step { turn[m] != 0 && (turn[m] & lease[OTHER(m)]) == 0 -> take_turn(m) }
	/* the hold of recalled leases ends; the mount flushes, and returns them */
	:: d_step { (lease[m] & ~returning[m] & WANTED(OTHER(m))) != 0 ->
		returning[m] = returning[m] | lease[m] & WANTED(OTHER(m));
		owes[m] = open[m] & ~lease[m] }
	:: d_step { (owes[m] & 1 & ~REFUSED(m)) != 0 -> owes[m] = owes[m] & 2 }
	:: d_step { (owes[m] & 2 & ~REFUSED(m)) != 0 -> owes[m] = owes[m] & 1 }
	:: d_step { returning[m] != 0 && owes[m] == 0 ->
		lease[m] = lease[m] & ~returning[m];
		listed[m] = listed[m] & lease[m];
		returning[m] = 0 }
	od
}

init {
	atomic { run mount(0); run mount(1) }
	closing = 1;
	timeout;
	assert((WANTED(0) | WANTED(1)) == 0)
}
