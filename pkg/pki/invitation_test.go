package pki

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

func testInvitation() Invitation {
	i := Invitation{Token: testToken(), Secret: [16]byte(bytes.Repeat([]byte{0x99}, 16))}
	i.Token.Role = lcfs.RoleClient
	return i
}

func TestInvitation(t *testing.T) {
	want := testInvitation()
	text := want.String()
	if text != "lcfsinvite1-tgmztgmztgmztgmztgmztgmztebvkvkvkvkvkvkvkvkvkvkvkvkvkaaaaaagwsosavtgmztgmztgmztgmztgmztgmztho53xo53xo53xo53xo53xo53xo53xo53xo53xo53xo53xo53xo5yaeceirceirceirceirceirceirceirceirceirceirceirceirceiqaangeyc4mbogaxdcorzgqydaaaklm5dumk5hi4timbqvut5pkq" {
		t.Errorf("the text has changed: %s", text)
	}
	for _, s := range []string{text, strings.ToUpper(text), " " + text[:6] + "\r\n\t" + text[6:] + "\n"} {
		if got, err := ParseInvitation(s); err != nil || !reflect.DeepEqual(got, want) || !IsInvitation(s) {
			t.Errorf("%q: got %+v, %v", s, got, err)
		}
	}
	for n := range len(text) {
		if _, err := ParseInvitation(text[:n]); err == nil {
			t.Errorf("the first %d bytes are an invitation", n)
		}
	}
	if _, err := ParseToken(text); !strings.Contains(lcfs.RemedyOf(err), "lcfs mount --join") {
		t.Errorf("as a token: %v", err)
	}
	want.IsForPerson = true
	text = strings.Replace(text, "lcfsinvite1-", "lcfsinvite2-", 1)
	if got, err := ParseInvitation(text); err != nil || !reflect.DeepEqual(got, want) || want.String() != text {
		t.Errorf("a person's invitation %s gives %+v, %v", want, got, err)
	}
	want.Token.VID = lcfs.VolumeID{} // the guest would make a volume
	if _, err := ParseInvitation(want.String()); err == nil {
		t.Error("an invitation needs no volume")
	}
}

// TestInvitationProof has a value that Python's hmac has computed from the format's description.
func TestInvitationProof(t *testing.T) {
	const want = "37190fef31f9cf11b8946bd2688c5c931f4a25f8630be4bc938a12228b8040fe"
	if got := hex.EncodeToString(testInvitation().ProveGuest("age1x", "5b3f", "laptop")); got != want {
		t.Errorf("got %s", got)
	}
	proof, _ := hex.DecodeString(want)
	for _, recipient := range []string{"age1x", "age1y", strings.Repeat("x", 1<<17)} {
		if got := testInvitation().VerifyGuest(recipient, "5b3f", "laptop", proof); got != (recipient == "age1x") {
			t.Errorf("%.10s: %v", recipient, got)
		}
	}
}

func FuzzInvitation(f *testing.F) {
	f.Add(testInvitation().Token.appendFields(make([]byte, 16)))
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, b []byte) {
		i, err := ParseInvitation(invitationPrefix + encodeWithChecksum(b))
		if err == nil && len(i.Token.Masters) == 0 {
			t.Error("the invitation has no master")
		}
	})
}
