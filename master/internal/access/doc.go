// Package access decides who belongs to the cluster, and issues the certificates that prove it.
//
//   - Gate (gate.go) checks every connection and call against the state. A certificate is valid for
//     years and cannot be revoked. The gate therefore refuses a member that has left the cluster,
//     and ends that member's connections within a second.
//   - Authority (authority.go) holds the cluster's opened secrets and renews this master's own
//     certificate. Every master has one, since a master needs the secrets without leading.
//   - Issuer exists for one term of the leader. It makes tokens (tokens.go), enrols machines
//     (enrol.go), renews their certificates (renew.go), and replaces the authority (replace.go).
//   - Precheck (precheck.go) answers a machine that is about to join. Any master can answer.
//
// A peer without a certificate reaches a separate gRPC server, which offers only enrolment. Package
// admin decides which member may make which administrative call.
//
// # Shared tokens
//
// A token for one machine in one role is a row that its enrolment deletes. A shared token is for
// several machines, or for several roles of a machine. Its row stays until it expires, and an
// option holds its number of uses. Each machine chooses a secret seat and sends it with every
// request. The leader stores the names that it has given under the seat's hash, and counts the
// seats.
//
//   - An answer is lost, or the machine dies before it saves the answer. The machine repeats the
//     request with its seat, and gets a new certificate for the same name, even with another token.
//   - The leader dies between two proposals. No certificate has left it. At worst a server's row
//     remains, which the status reports as never having served.
//   - A request is replayed by somebody who knows token and seat. That yields no new name, and no
//     certificate for a server that has served, or for a client that has mounted.
//   - The masters are restored. That deletes the rows of all tokens, so their options mean nothing.
//
// A token of lcfs.RoleMachine admits a master only while the cluster has fewer than three. Its
// clients get names with pki.MachinePrefix.
//
// # Invitations
//
// An invitation is a token for one client and a secret that the masters never see (pki.Invitation).
// The volume's creator opens it, and then asks for answers again and again. The guest enrols, and
// repeats its public keys with a proof of the secret until the keyring has them. The leader only
// passes the answers on, in memory (invitations.go). The inviter adds the first guest with a right
// proof, and ends. The token is a shared one with one use, so its row outlasts the enrolment. The
// invitation is open as long as that row has not expired.
//
//   - The leader changes, or an answer is lost. The inviter's next call opens the mailbox again.
//   - An answer comes twice or late, or the inviter has died. Nobody adds a key. The guest's
//     certificate alone opens no session.
//   - A master makes up an answer, or changes one. The proof is wrong.
//   - Another client floods the leader with answers. Without the token they reach no mailbox.
//   - The inviter's machine is shut out. An option names it, so its invitations end first. An
//     invitation without that option, as 0.4 has stored it, ends with any machine of its volume.
//
// # Further volumes
//
// A token names one volume, and the name of each client that it admits has that volume's number.
// All later checks take the volume from the name in the certificate, never from a request. A token
// gives no name of another volume, not even from a seat or an expired certificate (volumes.go).
//
// # Goroutines and locks
//
// Precheck and CreateToken start goroutines, and wait for them; package master runs Gate.Watch and
// Authority.KeepRenewed. The locks are taken in this order: Issuer.replacing, Issuer.issuing,
// Issuer.inviting, Issuer.enrolling, Authority.mu, Gate.mu. No lock is taken under mailboxes.mu.
package access
