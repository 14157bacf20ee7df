// Package pki authenticates and authorizes the processes of a cluster. It has the cluster's
// certificates, the tokens with which machines join, and the credentials of the data plane. It
// holds connections only during the handshakes of Split and while their peers are unauthenticated
// (Strangers). It knows nothing of gRPC, files or raft.
//
// # Control plane
//
// Every cluster has one CA. The CA signs one certificate per process, whose only name is the URI
// lcfs://CID/ROLE/ID. Both ends of a connection check all three parts. Host names play no part, so
// a server may change its address. A machine without a certificate gets one by showing a one-time
// Token. That connection trusts only the CA whose fingerprint is in the token (EnrolTLS).
//
// # Renewal
//
// Certificates last ten years. Each minute, every process asks the masters whether it needs a new
// one (KeepRenewed in package client). It gets a new certificate and key once a tenth of the
// lifetime is over. Masters issue their own certificates, and keep their keys. An Identity shows
// its newest certificate on each new connection, without a new configuration or a restart. Renewal
// handles these failures:
//
//   - A crash leaves the old file or the new one, each complete with key and certificate. Both
//     certificates are valid.
//   - If the answer is lost, the leader issues another certificate. The masters keep no count.
//   - A clock may be wrong by years, so a certificate is valid as long before its issue as after. A
//     machine refuses a new certificate that is invalid by its own clock, and keeps the old one.
//   - A machine that was off until its certificate expired needs a new token. With its old key it
//     gets its name back (CA.VerifyEnded). An expired certificate alone grants nothing.
//   - If two processes of a machine share the file, the second adopts the first one's new
//     certificate.
//   - The masters refuse a removed member, so it gets no new certificate.
//
// # Another authority
//
// If the cluster's secrets may be compromised, the cluster gets a new CA (Successor). The masters
// trust both CAs until all processes have renewed (Former). Of the old CA's certificates, they
// accept only the ones that they have seen, and any that an absent master has since issued to
// itself for the same key (Holder).
//
// Every other process trusts one CA at a time: it gets the new CA with its new certificate, and
// drops the old CA. A client tells the server which CA it trusts, and a master shows a certificate
// of that CA. A client of the new CA never gets a certificate of the old one, which may have
// expired if the replacement was left unfinished.
//
// # Data plane
//
// The masters share one TicketKey. They derive a ServerKey from it for each chunkserver and hour,
// and send that key only to the chunkserver, on its control stream. Three credentials derive from a
// ServerKey, without any further exchange between master and chunkserver:
//
//	Ticket      may open a data connection; its secret keys the frames (ChannelKeys, FrameMAC)
//	Capability  may do some operations on one replica of one chunk
//	Receipt     the chunkserver's word that a length and a root of that replica are synced
//
// Keys roll over each hour. The leader signs with the key of the current hour, by its own clock. It
// sends each chunkserver the keys of the last two hours, this hour and the next. A chunkserver
// accepts credentials signed with any of these keys, judged by master time. So a credential lives
// at most MaxCredentialLife, and each key arrives long before its first use. The tickets of a
// session expire when the chunkserver learns that the session has ended (ServerKeys.End).
//
// Every key and every HMAC input has its own label lcfs/v1/…; docs/internals/FORMATS.md, "Wire:
// credentials", has all layouts.
//
// Errors are *lcfs.Error: Unauthenticated for a wrong, expired or foreign credential, Invalid for a
// mistyped token, VersionMismatch for the format of a newer lcfs.
package pki
