"""Makes vectors.txt from docs/internals/FORMATS.md, "Wire: credentials", without any code of lcfs. Needs the package cryptography."""
import base64, hashlib, hmac, struct
from cryptography.hazmat.primitives.ciphers.aead import AESGCM


def mac(key, msg):
    return hmac.new(key, msg, hashlib.sha256).digest()


def string(b):
    return struct.pack('>H', len(b)) + b


hour = 500000
expiry = hour * 3600 * 1000 + 5000
server = string(b'cs-1')
session = b'\x11' * 16
header = bytes(range(64))
epoch = 0x0102030405060708
root = b'\x22' * 32
nonces = b'\x33' * 16 + b'\x44' * 16

server_key = mac(bytes(range(32)), b'lcfs/v1/server-key' + server + struct.pack('>I', hour))
print('server-key', server_key.hex())

ticket = struct.pack('>BIB', 1, hour, 3) + session + struct.pack('>Q', expiry) + server
secret = mac(server_key, b'lcfs/v1/ticket' + ticket)
print('ticket', ticket.hex())
print('ticket-secret', secret.hex())

capability = struct.pack('>BIB', 1, hour, 7) + session + header + struct.pack('>QQQ', epoch, 65 << 20, expiry) + server
capability += mac(server_key, b'lcfs/v1/capability' + capability)[:16]
receipt_key = mac(server_key, b'lcfs/v1/receipt-key' + session + header + struct.pack('>QQ', epoch, expiry))
print('capability', capability.hex())
print('receipt-key', receipt_key.hex())

receipt = struct.pack('>BIQQQ', 1, hour, expiry, epoch, 42) + server
receipt += mac(receipt_key, b'lcfs/v1/receipt' + receipt + struct.pack('>QQ', 7, 65600) + root)[:16]
print('receipt', receipt.hex())

to_server = mac(secret, b'lcfs/v1/frames-to-server' + nonces)
print('to-server', to_server.hex())
print('to-client', mac(secret, b'lcfs/v1/frames-to-client' + nonces).hex())
print('frame-mac', AESGCM(to_server).encrypt(struct.pack('>IQ', 0, 9), b'header', b'payload')[-16:].hex())

token = bytes([2]) + b'\x55' * 16 + struct.pack('>Q', expiry // 1000) + b'\x66' * 16 + b'\x77' * 32
token += string(b'\x88' * 32) + string(b'10.0.0.1:9400') + string(b'[::1]:9400')
token += hashlib.sha256(b'lcfs/v1/join-checksum' + token).digest()[:4]
print('token', 'lcfs1-' + base64.b32encode(token).decode().rstrip('=').lower())
print('token-hash', hashlib.sha256(b'lcfs/v1/join-secret' + b'\x55' * 16).hexdigest())
