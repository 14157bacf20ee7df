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
	// LinkLife is the time for which a link logs browsers in.
	LinkLife = time.Hour
	// a browser stays logged in for so long
	loginLife = 7 * 24 * time.Hour
	cookie    = "__Host-lcfs" // a browser accepts this name only with TLS and from the host itself
)

// Key signs login links. There is no password: without a link, an attacker would have to guess 256
// bits.
type Key [sha256.Size]byte

// The purposes of a token. A token is valid only for its purpose.
const (
	aLink  = 'l'
	aLogin = 'c'
)

// Link returns the path and query of a URL that logs a browser in. The link is valid for LinkLife
// from now.
func (k Key) Link(now time.Time) string { return "/login?" + k.newToken(aLink, now.Add(LinkLife)) }

// newToken returns an expiry time with the proof that a master chose it.
func (k Key) newToken(purpose byte, until time.Time) string {
	return base64.RawURLEncoding.EncodeToString(k.sign(purpose, uint64(until.Unix())))
}

func (k Key) sign(purpose byte, until uint64) []byte {
	b := binary.BigEndian.AppendUint64(nil, until)
	mac := hmac.New(sha256.New, k[:])
	mac.Write(append([]byte{purpose}, b...))
	return mac.Sum(b)
}

func (k Key) isValidToken(purpose byte, token string, now time.Time) bool {
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) != 8+sha256.Size {
		return false
	}
	until := binary.BigEndian.Uint64(b)
	return hmac.Equal(b, k.sign(purpose, until)) && now.Unix() < int64(until)
}

// login sets the cookie for a valid link and redirects to the page. After an invalid link, the page
// explains how to get a valid one.
func (p *pages) login(w http.ResponseWriter, r *http.Request) {
	key, now := p.Key(), time.Now()
	if r.TLS != nil && key != nil && key.isValidToken(aLink, r.URL.RawQuery, now) {
		http.SetCookie(w, &http.Cookie{Name: cookie, Value: key.newToken(aLogin, now.Add(loginLife)), Path: "/",
			MaxAge: int(loginLife / time.Second), Secure: true, HttpOnly: true,
			// with Strict, a browser would not send the cookie after a link in a mail
			SameSite: http.SameSiteLaxMode})
	} else {
		w.Header().Set("Connection", "close") // each try costs a connection, see Server
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// isLoggedIn reports whether a browser is logged in.
func (p *pages) isLoggedIn(r *http.Request) bool {
	key := p.Key()
	c, err := r.Cookie(cookie)
	if err != nil || key == nil || !key.isValidToken(aLogin, c.Value, time.Now()) {
		return false
	}
	if s, ok := r.Context().Value(strangerKey{}).(*pki.Stranger); ok {
		s.Leave()
	}
	return true
}
