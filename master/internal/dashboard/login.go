package dashboard

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"net/http"
	"time"

	"lcfs/pkg/pki"
)

const (
	// LinkLife is for how long a link lets people in.
	LinkLife = time.Hour
	// a browser that was let in once need not ask again for as long
	loginLife = 7 * 24 * time.Hour
	cookie    = "__Host-lcfs" // a browser takes this name only with TLS and from the host itself
)

// Key is what the masters make links with. Whoever has no link would have to guess 256 bits: there
// is no password.
type Key [sha256.Size]byte

// what a token is for; one for the other purpose is no good
const (
	aLink  = 'l'
	aLogin = 'c'
)

// Link returns the part of an address, after the host, that lets people in for LinkLife from now
// on.
func (k Key) Link(now time.Time) string { return "/login?" + k.token(aLink, now.Add(LinkLife)) }

// token is good until then: the time, and proof that a master has named it.
func (k Key) token(purpose byte, until time.Time) string {
	return base64.RawURLEncoding.EncodeToString(k.sign(purpose, uint64(until.Unix())))
}

func (k Key) sign(purpose byte, until uint64) []byte {
	b := binary.BigEndian.AppendUint64(nil, until)
	mac := hmac.New(sha256.New, k[:])
	mac.Write(append([]byte{purpose}, b...))
	return mac.Sum(b)
}

func (k Key) good(purpose byte, token string, now time.Time) bool {
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) != 8+sha256.Size {
		return false
	}
	until := binary.BigEndian.Uint64(b)
	return hmac.Equal(b, k.sign(purpose, until)) && now.Unix() < int64(until)
}

// login lets a browser in that has opened a link, and shows it the page. With any other it gets
// there, too, and reads what to do.
func (p *pages) login(w http.ResponseWriter, r *http.Request) {
	key, now := p.Key(), time.Now()
	if r.TLS != nil && key != nil && key.good(aLink, r.URL.RawQuery, now) {
		http.SetCookie(w, &http.Cookie{Name: cookie, Value: key.token(aLogin, now.Add(loginLife)), Path: "/",
			MaxAge: int(loginLife / time.Second), Secure: true, HttpOnly: true,
			// Strict would not send it where the link was in a mail
			SameSite: http.SameSiteLaxMode})
	} else {
		w.Header().Set("Connection", "close") // each try costs a connection, see Server
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// known reports whether a browser was let in.
func (p *pages) known(r *http.Request) bool {
	key := p.Key()
	c, err := r.Cookie(cookie)
	if err != nil || key == nil || !key.good(aLogin, c.Value, time.Now()) {
		return false
	}
	if s, ok := r.Context().Value(stranger{}).(*pki.Stranger); ok {
		s.Leave()
	}
	return true
}
