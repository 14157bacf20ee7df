#!/usr/bin/env python3
"""Writes vectors.txt: the shards of docs/internals/FORMATS.md, computed without the Go code.

    python3 vectors.py > vectors.txt

A line has k, m, the chunk's length, and for each shard its length and the beginning of its
SHA-256. The chunk's bytes are SHAKE128("lcfs shards").
"""
import hashlib

LEAF = 65536

# The powers of 2 in GF(2^8) with the polynomial 0x11D, and their logarithms.
EXP = [1]
for _ in range(254):
    x = EXP[-1] << 1
    EXP.append(x ^ 0x11D if x > 255 else x)
LOG = {v: i for i, v in enumerate(EXP)}


def shards(chunk, k, m):
    leaves = -(-len(chunk) // LEAF)
    span = -(-leaves // k) * LEAF
    data = [chunk[j * span:(j + 1) * span] for j in range(k)]
    parity = []
    for row in range(m):  # data shard j, from 0, has the factor 2^(row * j)
        total = 0
        for j, d in enumerate(data):
            times = bytes(EXP[(LOG[v] + row * j) % 255] if v else 0 for v in range(256))
            total ^= int.from_bytes(d.translate(times), "little")
        parity.append(total.to_bytes(span, "little"))
    return data + parity


for k in range(2, 7):
    # the shortest chunk for the code, one of equal shards, and one of an odd length
    for length in ((k - 1) ** 2 * LEAF + 1, k * k * LEAF, k * k * LEAF + 12345):
        chunk = hashlib.shake_128(b"lcfs shards").digest(length)
        for m in (1, 2):
            print(k, m, length, *(f"{len(s)}:{hashlib.sha256(s).hexdigest()[:16]}" for s in shards(chunk, k, m)))
