#!/usr/bin/env python3
"""Writes a keyring and an identity as docs/internals/FORMATS.md has them, without pkg/keys, which must read both.

    ./keyring.py        writes keyring.bin and identity.txt beside itself

Needs Python's standard library and the commands openssl, age and age-keygen. The age file in it differs each time.
"""
import hashlib, hmac, pathlib, struct, subprocess

HERE = pathlib.Path(__file__).parent
ROOT, MEMBER, KEY, ROOT_FID = bytes(range(32)), bytes(range(32, 64)), bytes(range(64, 96)), bytes(range(96, 112))


def run(*cmd, stdin=b""):
    return subprocess.run(cmd, input=stdin, capture_output=True, check=True).stdout


def der(seed):
    return bytes.fromhex("302e020100300506032b657004220420") + seed  # PKCS #8, RFC 8410


def public(seed):
    return run("openssl", "pkey", "-inform", "DER", "-pubout", "-outform", "DER", stdin=der(seed))[-32:]


def sign(seed, msg):
    (HERE / "tmp.key").write_bytes(der(seed))
    (HERE / "tmp.msg").write_bytes(msg)
    try:
        return run("openssl", "pkeyutl", "-sign", "-rawin", "-keyform", "DER",
                   "-inkey", str(HERE / "tmp.key"), "-in", str(HERE / "tmp.msg"))
    finally:
        (HERE / "tmp.key").unlink()
        (HERE / "tmp.msg").unlink()


def text(b):
    return struct.pack(">H", len(b)) + b


slot = next(l for l in run("age-keygen").decode().splitlines() if l.startswith("AGE-SECRET-KEY-"))
recipient = run("age-keygen", "-y", stdin=slot.encode()).decode().strip()
vid = hashlib.sha256(b"lcfs/v1/vid" + public(ROOT)).digest()
commitment = hmac.new(KEY, b"lcfs/v1/key-commitment" + vid + struct.pack(">II", 0, 1), hashlib.sha256).digest()
keys = run("age", "-r", recipient, stdin=struct.pack(">BHII", 1, 1, 0, 1) + KEY)

body = b"LCFSKEYR\x01" + vid + public(ROOT)
body += struct.pack(">QQ", 2, 7) + hashlib.sha256(b"the keyring before").digest()  # generation, serial
body += struct.pack(">BBIHB", 1, 1, 32768, 32, 1)  # suite, tree, block size, name padding, authenticators
body += struct.pack(">H", 1)  # domains
body += struct.pack(">II", 0, 0) + ROOT_FID + struct.pack(">IIH", 1, 1, 1)  # write epoch, oldest, number of epochs
body += struct.pack(">I", 1) + commitment + text(b"") + struct.pack(">I", 0) + text(b"")
body += struct.pack(">H", 1)  # slots
body += struct.pack(">Q", 7) + text(b"golden") + text(recipient.encode()) + public(MEMBER) + b"\x03" + text(keys) + text(b"")
(HERE / "keyring.bin").write_bytes(body + sign(ROOT, b"lcfs/v1/keyring" + body))
(HERE / "identity.txt").write_text(
    f"lcfs-identity 1\n# made by keyring.py\nvolume {vid.hex()}\nslot {slot}\nmember {MEMBER.hex()}\nroot {ROOT.hex()}\n")
