#!/usr/bin/env python3
"""The constructions of pkg/seal written a second time, from docs/internals/FORMATS.md, to check the first.

    ./vectors.py > vectors.json

Needs Python's standard library and the openssl command (for AES on single blocks).
"""
import functools, hashlib, hmac, json, struct, subprocess

VID, D, E, KEY = bytes(range(32)), 3, 5, bytes(range(32, 64))
FID, RANDOM = bytes(range(64, 80)), bytes(range(96, 112))
CHUNK, SALT, BLOCK_SIZE, OFFSET = 0x0001000000000007, bytes(range(80, 96)), 32768, 64


def mac(key, msg):
    return hmac.new(key, msg, hashlib.sha256).digest()


def hkdf(key, salt, info, size):
    prk, out, t = mac(salt or bytes(32), key), b"", b""
    while len(out) < size:
        t = mac(prk, t + info + bytes([len(out) // 32 + 1]))
        out += t
    return out[:size]


@functools.cache
def aes(key, block):
    cmd = ["openssl", "enc", "-aes-256-ecb", "-nopad", "-K", key.hex()]
    return subprocess.run(cmd, input=block, capture_output=True, check=True).stdout


def xor(a, b):
    return bytes(x ^ y for x, y in zip(a, b))


def ctr(key, iv, data):
    n, out = int.from_bytes(iv, "big"), b""
    for i in range(0, len(data), 16):
        out += xor(data[i : i + 16], aes(key, ((n + i // 16) % 2**128).to_bytes(16, "big")))
    return out


# AES-SIV, RFC 5297


def dbl(b):
    n = int.from_bytes(b, "big") << 1
    return (n ^ 0x87 if n >> 128 else n).to_bytes(17, "big")[1:]


def cmac(key, m):
    k1 = dbl(aes(key, bytes(16)))
    blocks = [m[i : i + 16] for i in range(0, len(m), 16)] or [b""]
    last = blocks.pop()
    last = xor(last, k1) if len(last) == 16 else xor((last + b"\x80").ljust(16, b"\0"), dbl(k1))
    x = bytes(16)
    for b in blocks + [last]:
        x = aes(key, xor(x, b))
    return x


def siv(key, ad, plain):
    d = xor(dbl(cmac(key[:32], bytes(16))), cmac(key[:32], ad))
    if len(plain) >= 16:
        v = cmac(key[:32], plain[:-16] + xor(plain[-16:], d))
    else:
        v = cmac(key[:32], xor(dbl(d), (plain + b"\x80").ljust(16, b"\0")))
    masked = int.from_bytes(v, "big") & ~(1 << 63 | 1 << 31)
    return v + ctr(key[32:], masked.to_bytes(16, "big"), plain)


# The two suites of blocks


def pad16(b):
    return b + bytes(-len(b) % 16)


def gcm(key, nonce, ad, plain):
    h = int.from_bytes(aes(key, bytes(16)), "big")
    ct = ctr(key, nonce + struct.pack(">I", 2), plain)
    text = pad16(ad) + pad16(ct) + struct.pack(">QQ", 8 * len(ad), 8 * len(ct))
    y = 0
    for i in range(0, len(text), 16):
        x, v, y = y ^ int.from_bytes(text[i : i + 16], "big"), h, 0
        for bit in range(127, -1, -1):
            y ^= v if x >> bit & 1 else 0
            v = v >> 1 ^ (0xE1 << 120 if v & 1 else 0)
    return ct + xor(aes(key, nonce + struct.pack(">I", 1)), y.to_bytes(16, "big"))


def chacha_block(key, counter, nonce):
    start = list(struct.unpack("<16I", b"expand 32-byte k" + key + struct.pack("<I", counter) + nonce))
    s = start[:]

    def quarter(a, b, c, d):
        for x, y, z, r in (a, b, d, 16), (c, d, b, 12), (a, b, d, 8), (c, d, b, 7):
            s[x] = (s[x] + s[y]) % 2**32
            s[z] = (s[z] ^ s[x]) << r
            s[z] = (s[z] | s[z] >> 32) % 2**32

    for _ in range(10):
        for i in range(4):
            quarter(i, 4 + i, 8 + i, 12 + i)
        for i in range(4):
            quarter(i, 4 + (i + 1) % 4, 8 + (i + 2) % 4, 12 + (i + 3) % 4)
    return struct.pack("<16I", *((a + b) % 2**32 for a, b in zip(s, start)))


def chacha_poly(key, nonce, ad, plain):
    ct = b"".join(xor(plain[i : i + 64], chacha_block(key, 1 + i // 64, nonce)) for i in range(0, len(plain), 64))
    one = chacha_block(key, 0, nonce)
    r = int.from_bytes(one[:16], "little") & 0x0FFFFFFC0FFFFFFC0FFFFFFC0FFFFFFF
    acc, text = 0, pad16(ad) + pad16(ct) + struct.pack("<QQ", len(ad), len(ct))
    for i in range(0, len(text), 16):
        acc = (acc + int.from_bytes(text[i : i + 16], "little") + 2**128) * r % (2**130 - 5)
    return ct + ((acc + int.from_bytes(one[16:32], "little")) % 2**128).to_bytes(16, "little")


# lcfs


def purpose(name, size=32):
    return hkdf(KEY, b"", b"lcfs/v1/key/" + name + VID + struct.pack(">II", D, E), size)


def header(suite):
    return b"LCFSCHNK" + bytes([1, suite]) + bytes(6) + struct.pack(">QII", CHUNK, D, E) + SALT + VID[:16]


def block(suite, plain, codec):
    info = b"lcfs/v1/chunk" + struct.pack(">QBI", CHUNK, suite, BLOCK_SIZE)
    key, nonce = hkdf(purpose(b"data"), SALT, info, 32), struct.pack(">I", OFFSET) + RANDOM[:8]
    ad = b"lcfs/v1/block" + FID + struct.pack(">BI", codec, len(plain))
    return RANDOM[:8] + (gcm if suite == 1 else chacha_poly)(key, nonce, ad, plain)


def name(key, label, text):
    return siv(purpose(key, 64), label + FID, text + bytes(-len(text) % 32))


def value(kind, text):
    return RANDOM + siv(purpose(b"attr", 64), b"lcfs/v1/value" + FID + bytes([kind]) + RANDOM, text)


def item(kind, row):
    return mac(purpose(b"set"), b"lcfs/v1/item" + bytes([kind]) + FID + row)


def authenticator(label, fields, sums):
    m = mac(purpose(b"auth"), label + fields + sums)[:16]
    return b"\x01" + m + ctr(purpose(b"seal"), m, sums)


text = b"The quick brown fox jumps over the lazy dog. " * 5
rows = (int.from_bytes(item(1, b"one"), "big") + int.from_bytes(item(1, b"two"), "big")) % 2**256
out = {
    "commitment": mac(KEY, b"lcfs/v1/key-commitment" + VID + struct.pack(">II", D, E)),
    "wrap": siv(purpose(b"wrap", 64), b"lcfs/v1/wrap" + struct.pack(">II", 3, 4), VID),
    "header": header(1),
    "block gcm": block(1, text, 0),
    "block gcm empty": block(1, b"", 0),
    "block chacha": block(2, text, 1),
    "name short": name(b"name", b"lcfs/v1/name", b"hello.txt"),
    "name long": name(b"name", b"lcfs/v1/name", b"n" * 255),
    "xattr": name(b"attr", b"lcfs/v1/xattr", b"user.comment"),
    "value short": value(1, b"short"),
    "value symlink": value(2, text),
    "value long": value(1, text * 4),
    "item": item(2, b"row"),
    "digest": rows.to_bytes(32, "big"),
    "inode": authenticator(b"lcfs/v1/inode", b"fields", VID + KEY),
    "window": authenticator(b"lcfs/v1/window", b"fields", VID),
    "dentry": mac(purpose(b"auth"), b"lcfs/v1/dentry" + FID + b"row")[:16],
    "commit": mac(purpose(b"commit"), b"lcfs/v1/commit" + header(1) + struct.pack(">Q", 123456) + KEY)[:16],
}
print(json.dumps({k: v.hex() for k, v in out.items()}, indent=1))
