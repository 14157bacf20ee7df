/* Leases on directories, for spin 6.5: the rules of this package together with those of mounts (packages metadata and session).
 *
 * Two mounts, one leader that may be replaced, one directory, or all where a mount is alone. The lease covers one register
 * with a version. truth is the value that a single machine would hold. Time is ticks: a mount believes its leases for at most MT ticks after it sent the last
 * keep-alive that was answered, and the leader waits TS ticks after it received one before it ends a session.
 *
 * lease_test.go runs this, also without each of the guards below (-DNO_…): then spin has to find an error.
 */
#ifndef OPS
#define OPS 2     /* calls of programs, on each mount */
#endif
#ifndef BREAKS
#define BREAKS 1  /* streams that break, both mounts together */
#endif
#ifndef LEADERS
#define LEADERS 1 /* times that another master begins to lead */
#endif
#ifndef ENDS
#define ENDS 1    /* sessions that the masters end */
#endif
#ifndef SLEEPS
#define SLEEPS 0  /* sessions that are noted as asleep */
#endif
#ifndef RESTS
#define RESTS 0   /* rests of mount 0; only with NO_TIME */
#endif
#ifndef TURNS
#define TURNS 0   /* 1: a refused mount asks for a firm turn, which may begin with a gift */
#endif
#ifndef HOLDS
#define HOLDS 0   /* 1: a mount keeps a recalled lease for a while */
#endif
#ifndef GUESSES
#define GUESSES 0 /* grants and recalls that no program needs (prefetch.go) */
#endif
/* Rows count the grants before them. Without turns, two writers may refuse each other until the count overflows. */
#define COUNTS (GUESSES > 0 && TURNS)
/* The mounts are alike: if there is only one fault that befalls a single one, it need not befall the other. */
#if BREAKS + ENDS + SLEEPS > 1
#define MAY(m) true
#else
#define MAY(m) (m == 0)
#endif
#define MT 1
#ifdef NO_MARGIN
#define TS 0
#else
#define TS 1
#endif

#define R 1 /* leases, and what a request does: read */
#define W 2 /* write */

#define QUEUED 1 /* turns */
#define RUNNING 2

#define RESTING 2 /* a kind of hello and of note, and the state of a mount */
#define OFF 3     /* the machine of a resting mount is switched off for good */

mtype = { HELLO, GET, CLEAR, COMMIT, RETURNED, ALIVE,                    /* up */
	WELCOME, ROWS, DONE, CONFLICT, LEASED, STILL, GRANT, RECALL, OVER }; /* down */
typedef Chans { chan up = [2] of { mtype, byte, byte, byte };   /* stream, then by kind */
	chan answers = [2] of { mtype, byte, byte, byte };
	chan pushes = [2] of { mtype, byte, byte } };           /* these two overtake one another */
Chans c[2];

/* replicated */
byte val, ver; bool lives[2]; byte last[2];                      /* last: the commit of each session that took effect last */
byte note[2]; byte had[2];                                       /* of a session that sleeps, and its lease to write */
/* the leader's */
byte stream[2]; byte lease[2]; bool recalled[2]; bool said[2]; byte heard[2];
bool noting[2];                                                   /* a note is on its way into the log */
bool resting[2];                                                  /* by its last hello, or its note */
mtype waits[2]; byte use[2]; /* the request of each mount: it waits, or it is worked on, with */
byte uv[2]; byte ub[2]; bool uj[2]; bool did[2];                /* its value and version; a commit that no program waits for; it took effect */
byte turn[2]; bool behind[2]; bool expires;                      /* behind: the other turn is ahead; expires: one turn may run out */
byte given[2]; byte guesses;                                     /* given: grants on this stream */
/* a mount's */
byte got[2]; byte number[2];                                     /* grants on this stream; the one with which the lease began */
bool session[2]; byte tag[2]; bool greets[2]; bool broken[2]; byte trust[2]; bool asked[2]; byte age[2];
byte has[2]; byte returning[2];                                       /* leases */
bool kept[2];                                                    /* the lease is recalled */
byte mem[2]; byte memv[2]; bool sure[2]; bool dirty[2];          /* the record in memory; sure: read under the present lease */
byte op[2]; byte pv[2]; mtype ask[2]; bool sent[2]; bool after[2]; /* ask: the request without an answer; after: since the lease came */
bool journal[2]; byte jv[2]; byte jb[2];                         /* ask is a commit that no program waits for */
byte rest[2];                                                    /* 0, RESTING or OFF */
byte left[2]; byte breaks; byte leaders; byte ends; byte sleeps; byte rests;
byte truth; byte fresh = 1; byte once[2];
hidden byte from, a, b; hidden mtype k; hidden byte i;

#define TRUSTS(m) (session[m] && trust[m] > 0)
#define AWAKE(m) (session[m] && !rest[m])
#define UP(m) (session[m] && !greets[m] && nfull(c[m].up) && rest[m] != OFF)

inline forget(m) {
	kept[m] = 0;
	has[m] = 0; returning[m] = 0; sure[m] = 0; dirty[m] = 0; journal[m] = 0; jv[m] = 0; jb[m] = 0; session[m] = 0; trust[m] = 0; asked[m] = 0; age[m] = 0;
	if :: ask[m] == COMMIT && op[m] == W -> op[m] = 0; pv[m] = 0 :: else fi; /* its outcome is not known */
	ask[m] = 0; sent[m] = 0; after[m] = 0
}

inline request(m, kind) { ask[m] = kind; sent[m] = 0; after[m] = (has[m] != 0) }

inline learn(m, value, version, grants) { /* rows that answer the request */
	mem[m] = value; memv[m] = version;
#ifdef NO_SINCE
	sure[m] = (has[m] != 0);
#else
	sure[m] = ((after[m] || COUNTS && grants > 0 && grants >= number[m]) && has[m] != 0);
#endif
	ask[m] = 0; sent[m] = 0; after[m] = 0
}

#ifdef NO_FLUSH
#define ALL_FLUSHED(m) true
#else
#define ALL_FLUSHED(m) (!dirty[m] && !journal[m])
#endif

#ifdef NO_RETURNING
#define RETURNING 0
#else
#define RETURNING 4 /* in a hello: it is on its way back */
#endif

#ifdef NO_KEPT
#define CLAIM(m) has[m]
#else
#define CLAIM(m) (kept[m] -> has[m] + RETURNING : has[m])
#endif

inline end_lease(m) { has[m] = 0; kept[m] = 0; sure[m] = 0 }

inline say_hello(m) {
#ifndef NO_MISSED
	if :: greets[m] && trust[m] == 0 -> /* the answer that is lost may have said that it slept */
		if :: has[m] == R -> end_lease(m) :: else fi; if :: returning[m] == R -> returning[m] = 0 :: else fi
	:: else fi;
#endif
	broken[m] = 0; tag[m]++; got[m] = 0; number[m] = 0; greets[m] = 1; sent[m] = 0; asked[m] = 0; age[m] = 0;
	c[m].up!HELLO,tag[m],(returning[m] != 0 -> returning[m] + RETURNING : CLAIM(m)),(rest[m] -> RESTING : session[m])
}

#ifdef NO_REST_FLUSH
#define IDLE(m) (op[m] == 0 && ask[m] == 0)
#else
#define IDLE(m) (op[m] == 0 && ask[m] == 0 && !dirty[m])
#endif
#define MAY_REST(m) (m == 0 && rests > 0 && sleeps == 0 && AWAKE(m) && IDLE(m))
#define MAY_GREET(m) (nfull(c[m].up) && (!greets[m] || broken[m]) && rest[m] != OFF)

/* The welcome is a stream's first message. A grant that overtook that of a wake would be void. */
#define TAKES_PUSHES(m) (!RESTS || !greets[m])

inline return_all(m) { /* between two streams, so no message says so */
#ifndef NO_REST_RETURN
	end_lease(m);
#endif
	returning[m] = 0
}

proctype mount(byte m) {
end:	do
	:: d_step { op[m] == 0 && left[m] > 0 && AWAKE(m) -> op[m] = R; left[m]-- }
	:: d_step { op[m] == 0 && left[m] > 0 && AWAKE(m) -> op[m] = W; pv[m] = fresh; fresh++; left[m]-- }
	/* from memory, under a lease */
	:: d_step { op[m] == R && ask[m] == 0 && has[m] != 0 && sure[m] && TRUSTS(m) -> assert(mem[m] == truth); op[m] = 0 }
	:: d_step { op[m] == W && has[m] == W && sure[m] && TRUSTS(m) && (ask[m] == 0 || journal[m]) ->
		mem[m] = pv[m]; truth = pv[m]; dirty[m] = 1; op[m] = 0; pv[m] = 0 }
	/* otherwise once all that this mount did before is flushed */
	:: d_step { op[m] != 0 && ask[m] == 0 && !dirty[m] && (has[m] == 0 || TRUSTS(m)) && !(has[m] != 0 && sure[m] && (op[m] == R || has[m] == W)) ->
		if :: op[m] == W && has[m] != W -> request(m, COMMIT); sure[m] = 0 /* others wait */ :: else -> request(m, GET) fi }
	:: d_step { dirty[m] && ask[m] == 0 -> request(m, COMMIT); journal[m] = 1; dirty[m] = 0; jv[m] = mem[m]; jb[m] = memv[m]; memv[m]++ }
	:: d_step { ask[m] != 0 && !sent[m] && UP(m) -> sent[m] = 1;
		if :: journal[m] -> c[m].up!COMMIT,tag[m],jv[m],jb[m]*2+1
		:: !journal[m] && ask[m] == COMMIT -> c[m].up!COMMIT,tag[m],pv[m],memv[m]*2
		:: else -> c[m].up!ask[m],tag[m],0,0 fi }
	/* leases go back */
#if HOLDS
	:: d_step { kept[m] -> returning[m] = has[m]; end_lease(m) }
#endif
#ifdef NO_ASKING
	:: d_step { has[m] == R && returning[m] == 0 -> returning[m] = R; has[m] = 0; sure[m] = 0 }
#endif
	:: d_step { returning[m] != 0 && UP(m) && (returning[m] == R || ALL_FLUSHED(m)) -> returning[m] = 0; c[m].up!RETURNED,tag[m],0,0 }
	:: d_step { !asked[m] && UP(m) && trust[m] < MT -> c[m].up!ALIVE,tag[m],0,0; asked[m] = 1; age[m] = 0 }
	/* a new stream, with all leases that this mount has */
	:: d_step { MAY_GREET(m) && (broken[m] || !session[m] || breaks > 0 && MAY(m)) ->
		if :: broken[m] || !session[m] :: else -> breaks-- fi;
		say_hello(m) }
#if RESTS
	/* a rest; a call during the return of the leases; a wake; a machine that is switched off */
	:: d_step { MAY_REST(m) && MAY_GREET(m) -> rests--; return_all(m); rest[m] = RESTING; say_hello(m) }
	:: d_step { MAY_REST(m) && MAY_GREET(m) && !SLEEPS -> rests--; return_all(m); say_hello(m) }
	:: d_step { rest[m] == RESTING && MAY_GREET(m) -> rest[m] = 0; say_hello(m) }
	:: d_step { rest[m] == RESTING && !greets[m] && !SLEEPS -> rest[m] = OFF; left[m] = 0 }
#endif
	/* what arrives */
	:: d_step { nempty(c[m].pushes) && TAKES_PUSHES(m) -> c[m].pushes?k,from,a;
		if
		:: from != tag[m] || !session[m]
		:: else -> if
			:: k == GRANT -> got[m] = got[m] + COUNTS;
				if :: has[m] == 0 -> sure[m] = 0; after[m] = 0; number[m] = got[m] :: else fi;
				has[m] = a
			:: k == RECALL && rest[m] /* a resting stream carries no return */
			:: k == RECALL && !rest[m] -> if
				:: returning[m] != 0
				:: returning[m] == 0 && has[m] != 0 && HOLDS -> kept[m] = 1
				:: returning[m] == 0 && has[m] != 0 && !HOLDS -> returning[m] = has[m]; end_lease(m)
				:: else -> returning[m] = R /* that there is none is said the same way */
				fi
			fi
		fi; k = 0; from = 0; a = 0 }
	:: d_step { nempty(c[m].answers) -> c[m].answers?k,from,a,b;
		if
		:: from != tag[m]
		:: else -> if
			:: k == WELCOME -> greets[m] = 0; session[m] = 1;
#ifndef NO_SLEPT
				if :: a && has[m] == R -> end_lease(m) :: else fi;
				if :: a && returning[m] == R -> returning[m] = 0 :: else fi
#endif
			:: k == OVER -> greets[m] = 0; forget(m)
			:: k == STILL -> if :: asked[m] && MT - age[m] > trust[m] -> trust[m] = MT - age[m] :: else fi; asked[m] = 0; age[m] = 0
			:: k == DONE && journal[m] -> journal[m] = 0; jv[m] = 0; jb[m] = 0; ask[m] = 0; sent[m] = 0; after[m] = 0
			:: k == DONE && !journal[m] -> learn(m, pv[m], memv[m]+1, 0); op[m] = 0; pv[m] = 0
			:: k == ROWS -> learn(m, a, b%16, b/16); if :: op[m] == R -> op[m] = 0 :: else fi
			:: k == CONFLICT -> assert(!journal[m]); learn(m, a, b, 0); if :: TURNS -> request(m, CLEAR) :: else fi
			:: k == LEASED -> assert(!journal[m]); request(m, CLEAR)
			fi
		fi; k = 0; from = 0; a = 0; b = 0 }
	od
}

#define OTHER(m) (1 - (m))
#define AGAINST(m, what) (lives[OTHER(m)] && (lease[OTHER(m)] == W || (what) == W && lease[OTHER(m)] != 0)) /* the other's lease */
#define WANTS(m) (waits[m] == CLEAR -> W : R)
#ifdef NO_WAITING
#define LET_IN(m) true
#else
#define LET_IN(m) (!AGAINST(m, WANTS(m)))
#endif
#ifdef NO_GRACE
#define ALL_SAID true
#else
#define ALL_SAID (said[0] && said[1])
#endif
#ifdef NO_OWN
#define SERVED(m, what) (ALL_SAID || said[m])
#else
#define SERVED(m, what) (ALL_SAID || said[m] && lease[m] >= (what)) /* what its own lease covers */
#endif

#define FREE(m) (SERVED(m, W) && !AGAINST(m, W)) /* no lease is in the way of its turn */
#ifdef NO_TURN_LEASES
#define REFUSES(m) (turn[m] != 0)
#else
#define REFUSES(m) (turn[m] != 0 && FREE(m))
#endif
#define AHEAD(m) (turn[m] == RUNNING || behind[OTHER(m)] && FREE(m))
#define MAY_BEGIN(m) (turn[m] == QUEUED && !AHEAD(OTHER(m)) && use[OTHER(m)] != W)
#ifdef NO_TURN_USES
#define NO_RIVAL(m) true
#else
#define NO_RIVAL(m) (turn[OTHER(m)] == 0)
#endif
#define OVERTAKES(m) (REFUSES(OTHER(m)) && turn[m] != RUNNING)
#define IN_TURN(m) (!TURNS || waits[m] == GET || turn[m] == RUNNING)

inline end_turn(m) { turn[m] = 0; behind[m] = 0; behind[OTHER(m)] = 0 }

inline use_turn(m) { if :: turn[m] == RUNNING -> end_turn(m) :: else fi }

inline grant(m, what) { lease[m] = what; given[m] = given[m] + COUNTS; c[m].pushes!GRANT,stream[m],what }

inline end_session(n) { /* what it had not flushed is lost, as in a crash */
	end_turn(n);
	note[n] = 0; had[n] = 0; noting[n] = 0; resting[n] = 0;
	lives[n] = 0; said[n] = 1; lease[n] = 0; recalled[n] = 0; waits[n] = 0; over(n); heard[n] = 0; last[n] = 0;
	if :: dirty[OTHER(n)] || journal[OTHER(n)] :: else -> truth = val fi
}

inline recall(m) { /* the other's lease, for m */
	if :: !recalled[OTHER(m)] && stream[OTHER(m)] != 0 && nfull(c[OTHER(m)].pushes) -> recalled[OTHER(m)] = 1; c[OTHER(m)].pushes!RECALL,stream[OTHER(m)],0 :: else fi
}

inline over(m) { use[m] = 0; uv[m] = 0; ub[m] = 0; uj[m] = 0; did[m] = 0 }

inline take_effect(m) {
	assert(turn[OTHER(m)] != RUNNING);
	assert(once[m] != uv[m]); once[m] = uv[m];
	if :: uj[m] :: else -> assert(val == truth); truth = uv[m] fi;
	val = uv[m]; ver++; last[m] = uv[m]; did[m] = 1
}

inline elect() {
	i = 0; do :: i < 2 -> stream[i] = 0; broken[i] = 1; end_turn(i); waits[i] = 0; over(i); lease[i] = (note[i] -> had[i] : 0); recalled[i] = 0; noting[i] = 0;
		resting[i] = (note[i] == RESTING);
		said[i] = (!lives[i] || note[i]); heard[i] = (lives[i] && !note[i] -> TS : 0); i++ :: else -> break od; i = 0
}

#ifdef NO_TIME
#define SILENT(m) true
#else
#define SILENT(m) (heard[m] == 0)
#endif
inline make_note(m) { /* by then it has stopped believing */
#ifdef NO_TIME
	trust[m] = 0; age[m] = MT;
#endif
	sleeps--; end_turn(m); noting[m] = 1; had[m] = (lease[m] == W -> W : 0); stream[m] = 0; broken[m] = 1; waits[m] = 0
}

inline noted(m) { /* the log has the note, and the session has not come back */
	noting[m] = 0; note[m] = 1;
	if :: lease[m] == R -> lease[m] = 0; recalled[m] = 0 :: else fi
}

inline begin_rest(m) { /* an earlier note may list a write lease, so the leases stay */
	said[m] = 1; resting[m] = 1;
#ifdef NO_REST_NOTE
	lease[m] = 0; recalled[m] = 0;
#endif
	if :: note[m] == RESTING -> c[m].answers!WELCOME,stream[m],0,0 :: note[m] != RESTING -> noting[m] = 1 fi
}

inline finish_rest(m) { /* the log has the resting note, in place of any earlier one */
	noting[m] = 0; note[m] = RESTING; had[m] = 0; lease[m] = 0; recalled[m] = 0;
	c[m].answers!WELCOME,stream[m],0,0
}

#ifdef NO_REST_GIFT
#define ACCEPTS(m) (stream[m] != 0)
#else
#define ACCEPTS(m) (stream[m] != 0 && !resting[m])
#endif
#ifdef NO_USES
#define UNUSED(m, what) true
#else
#define UNUSED(m, what) (use[OTHER(m)] == 0 || what == R && use[OTHER(m)] == R)
#endif
#ifdef NO_RETURN_FIRST
#define NONE_RECALLED true
#else
#define NONE_RECALLED (!recalled[0] && !recalled[1])
#endif
#define GIFT(m, what) (lease[m] < what && NONE_RECALLED && !AGAINST(m, what) && UNUSED(m, what) && NO_RIVAL(m) && ACCEPTS(m) && nfull(c[m].pushes))

/* A turn's gift gives way only to a turn ahead of it. */
#define MAY_GIVE(m, what) (lease[m] < what && !recalled[m] && UNUSED(m, what) && !behind[m])
#ifdef NO_TURN_GIFTS
#define TURN_GIFT(m, what) (MAY_GIVE(m, what) && stream[m] != 0 && nfull(c[m].pushes))
#else
#define TURN_GIFT(m, what) (FREE(m) && MAY_GIVE(m, what) && stream[m] != 0 && nfull(c[m].pushes))
#endif

proctype receive(byte m) {
end:	do
	:: d_step { nempty(c[m].up) && nfull(c[m].answers) && use[m] == 0 -> c[m].up?k,from,a,b;
		if
		:: k == HELLO && from > stream[m] -> stream[m] = from; waits[m] = 0; given[m] = 0; end_turn(m);
			if
			:: !b -> if :: lives[m] -> end_session(m) :: else fi;
				lives[m] = 1; said[m] = 1; heard[m] = TS; c[m].answers!WELCOME,from,0,0
			:: b && !lives[m] -> c[m].answers!OVER,from,0,0
			:: b == RESTING && lives[m] -> begin_rest(m)
			:: b == 1 && lives[m] -> lease[m] = a & 3; recalled[m] = (a > W); said[m] = 1; resting[m] = 0;
				if :: note[m] && lease[m] == R -> lease[m] = 0; recalled[m] = 0 :: else fi;
				assert(lease[m] == 0 || !AGAINST(m, lease[m])); c[m].answers!WELCOME,from,note[m],0;
#ifndef NO_WAKE
				note[m] = 0; had[m] = 0;
#endif
				noting[m] = 0
			fi
		:: k == HELLO && from <= stream[m]
		:: k != HELLO && from != stream[m]
#ifdef NO_FENCE
		:: k != HELLO && from == stream[m] && !lives[m] && k != COMMIT -> c[m].answers!OVER,from,0,0
		:: k != HELLO && from == stream[m] && (lives[m] || k == COMMIT) -> if
#else
		:: k != HELLO && from == stream[m] && !lives[m] -> c[m].answers!OVER,from,0,0
		:: k != HELLO && from == stream[m] && lives[m] -> if
#endif
			:: k == ALIVE -> heard[m] = TS; c[m].answers!STILL,from,0,0
			:: k == RETURNED -> lease[m] = 0; recalled[m] = 0
			:: k == GET || k == CLEAR -> waits[m] = k
#ifndef NO_NUMBERS
			:: k == COMMIT && last[m] == a -> c[m].answers!DONE,from,0,0
			:: k == COMMIT && last[m] != a
#else
			:: k == COMMIT
#endif
				-> waits[m] = k; uv[m] = a; ub[m] = b/2; uj[m] = b%2
			fi
		fi; k = 0; from = 0; a = 0; b = 0 }
	/* a Get */
	:: d_step { (waits[m] == GET || waits[m] == CLEAR) && ALL_SAID && AGAINST(m, WANTS(m)) && !recalled[OTHER(m)] && nfull(c[OTHER(m)].pushes) && stream[OTHER(m)] != 0 -> recall(m) }
	:: d_step { (waits[m] == GET || waits[m] == CLEAR) && SERVED(m, WANTS(m)) && use[m] == 0 && LET_IN(m) && IN_TURN(m) -> assert(val == truth || uj[OTHER(m)]); use[m] = R; uv[m] = val; ub[m] = ver + 16*given[m]; waits[m] = 0 }
	:: d_step { use[m] == R && nfull(c[m].answers) -> c[m].answers!ROWS,stream[m],uv[m],ub[m]; over(m) }
	:: d_step { use[m] == R && nfull(c[m].answers) && GIFT(m, R) -> grant(m, R);
		c[m].answers!ROWS,stream[m],uv[m],ub[m]; over(m) }
#if GUESSES
	/* a lease before the rows are read, or for a prefetch; an upgrade; the recall of an unused lease, or for the other's upgrade */
	:: d_step { guesses > 0 && ALL_SAID && lives[m] && GIFT(m, R) -> guesses--; grant(m, R) }
	:: d_step { guesses > 0 && ALL_SAID && (lease[m] == R || waits[m] == CLEAR) && GIFT(m, W) -> guesses--; grant(m, W) }
	:: d_step { guesses > 0 && lease[OTHER(m)] != 0 && !recalled[OTHER(m)] -> guesses--; recall(m) }
#endif
#if TURNS
	/* a turn queues at once, after the other one or before it */
	:: d_step { waits[m] == CLEAR && turn[m] == 0 -> turn[m] = QUEUED; behind[m] = (turn[OTHER(m)] != 0) }
	:: d_step { waits[m] == CLEAR && turn[m] == 0 && turn[OTHER(m)] == QUEUED -> turn[m] = QUEUED; behind[OTHER(m)] = 1 }
	:: d_step { MAY_BEGIN(m) && FREE(m) -> turn[m] = RUNNING }
	:: d_step { MAY_BEGIN(m) && TURN_GIFT(m, R) -> turn[m] = RUNNING; grant(m, R) }
	:: d_step { MAY_BEGIN(m) && TURN_GIFT(m, W) -> turn[m] = RUNNING; grant(m, W) }
	:: d_step { turn[m] == RUNNING && expires -> expires = 0; end_turn(m) }
	:: d_step { expires -> expires = 0 } /* no progress may depend on it */
	/* a turn refuses a Commit */
	:: d_step { waits[m] == COMMIT && SERVED(m, W) && use[m] == 0 && nfull(c[m].answers) && OVERTAKES(m) ->
		waits[m] = 0; uv[m] = 0; ub[m] = 0; uj[m] = 0; c[m].answers!LEASED,stream[m],0,0 }
#endif
	/* a Commit never waits for leases */
#ifndef NO_REFUSAL
	:: d_step { waits[m] == COMMIT && ALL_SAID && use[m] == 0 && nfull(c[m].answers) && AGAINST(m, W) ->
		recall(m); waits[m] = 0; uv[m] = 0; ub[m] = 0; uj[m] = 0; c[m].answers!LEASED,stream[m],0,0 }
	:: d_step { waits[m] == COMMIT && SERVED(m, W) && use[m] == 0 && !AGAINST(m, W) && !OVERTAKES(m) -> waits[m] = 0; use[m] = W }
#else
	:: d_step { waits[m] == COMMIT && ALL_SAID && use[m] == 0 -> waits[m] = 0; use[m] = W }
#endif
	:: d_step { use[m] == W && !did[m] && ub[m] == ver -> take_effect(m) }
	:: d_step { use[m] == W && !did[m] && ub[m] != ver && nfull(c[m].answers) -> c[m].answers!CONFLICT,stream[m],val,ver; over(m) }
	:: d_step { did[m] && nfull(c[m].answers) -> c[m].answers!DONE,stream[m],0,0; over(m); use_turn(m) }
	:: d_step { did[m] && nfull(c[m].answers) && GIFT(m, W) -> grant(m, W); c[m].answers!DONE,stream[m],0,0; over(m); use_turn(m) }
	od
}

/* With both, the rest follows a note with a write lease, and the leader dies between the notes. */
#if RESTS && SLEEPS
#define MAY_SLEEP (sleeps > 0 && rests > 0 && lease[0] == W)
#define MAY_ELECT (leaders > 0 && resting[0] && noting[0])
#else
#define MAY_SLEEP (sleeps > 0)
#define MAY_ELECT (leaders > 0)
#endif

active proctype world() {
	d_step { i = 0; do :: i < 2 -> lives[i] = 1; said[i] = 1; session[i] = 1; heard[i] = TS; trust[i] = MT; tag[i] = 1; stream[i] = 1; left[i] = OPS; i++
		:: else -> break od; i = 0; breaks = BREAKS; leaders = LEADERS; ends = ENDS; sleeps = SLEEPS; expires = TURNS; guesses = GUESSES;
		rests = RESTS }
	atomic { run mount(0); run mount(1); run receive(0); run receive(1) }
end:	do
	/* a session ends that is silent and in somebody's way */
	:: d_step { ends > 0 && lives[0] && heard[0] == 0 && (!said[0] || waits[1] != 0 && AGAINST(1, WANTS(1))) -> ends--; end_session(0) }
	:: d_step { ends > 0 && MAY(1) && lives[1] && heard[1] == 0 && (!said[1] || waits[0] != 0 && AGAINST(0, WANTS(0))) -> ends--; end_session(1) }
	/* a session that is silent gets a note */
	:: d_step { MAY_SLEEP && lives[0] && said[0] && SILENT(0) && !note[0] && !noting[0] -> make_note(0) }
	:: d_step { MAY_SLEEP && MAY(1) && lives[1] && said[1] && SILENT(1) && !note[1] && !noting[1] -> make_note(1) }
	:: d_step { noting[0] && !resting[0] -> noted(0) }
#if RESTS
	:: d_step { noting[0] && resting[0] && nfull(c[0].answers) -> finish_rest(0) }
#endif
	:: d_step { noting[1] -> noted(1) }
	/* another master leads: it knows only the log, in which a commit under way may be or not */
	:: d_step { MAY_ELECT && (use[0] != W || did[0]) && (use[1] != W || did[1]) -> leaders--; elect() }
	:: d_step { MAY_ELECT && use[0] == W && !did[0] -> leaders--; elect() }
	:: d_step { MAY_ELECT && use[1] == W && !did[1] -> leaders--; elect() }
#ifndef NO_TIME
	:: d_step { heard[0] + heard[1] + trust[0] + trust[1] > 0 ->
		i = 0; do :: i < 2 ->
			if :: heard[i] > 0 -> heard[i]-- :: else fi;
			if :: trust[i] > 0 -> trust[i]-- :: else fi;
			if :: asked[i] && age[i] < MT -> age[i]++ :: else fi; i++
		:: else -> break od; i = 0 }
#endif
	od
}

#define WRONG(m) (TRUSTS(m) && has[m] != 0 && sure[m] && mem[m] != truth)
active proctype monitor() {
end:	if
	:: d_step { WRONG(0) || WRONG(1) || TRUSTS(0) && TRUSTS(1) && has[0] + has[1] > W -> assert(false) }
#ifdef NO_TIME
	:: timeout -> assert(op[0] + op[1] + left[0] + left[1] == 0 && !dirty[0] && !dirty[1] && !journal[0] && !journal[1])
#endif
	fi
}
