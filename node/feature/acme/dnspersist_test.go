package acme

import (
	"strings"
	"testing"

	"github.com/miekg/dns"
)

func TestPersistRecordAuthorizesOnlyItsAccount(t *testing.T) {
	t.Parallel()
	const account = "https://ca.test/account/1"
	for value, want := range map[string][2]bool{ // for a name and for its wildcard
		"ca.test; accounturi=" + account:                         {true, false},
		"CA.test. ;AccountURI = " + account + ";policy=Wildcard": {true, true},
		"ca.test; accounturi=" + account + "2; policy=wildcard":  {false, false},
		"other.test; accounturi=" + account:                      {false, false},
		"":                                                       {false, false},
	} {
		domains := []string{"old.test", "ca.test"}
		if got := [2]bool{authorizesAccount(value, domains, account, false), authorizesAccount(value, domains, account, true)}; got != want {
			t.Errorf("%q: got %v, want %v", value, got, want)
		}
	}
}

func FuzzPersistRecord(f *testing.F) {
	f.Add("1")
	f.Add(strings.Repeat("long", 100))
	f.Fuzz(func(t *testing.T, text string) {
		authorizesAccount(text, []string{"ca.test"}, "", true) // must not panic
		account := "https://ca.test/" + hashOf(text) + strings.Repeat("a", min(len(text), 1000))
		printed := newPersistRecord("a.test", []string{"*.a.test"}, account, "ca.test").String()
		record, err := dns.NewRR(printed)
		if err != nil || !authorizesAccount(strings.Join(record.(*dns.TXT).Txt, ""), []string{"ca.test"}, account, true) {
			t.Errorf("%s does not authorize its account: %v", printed, err)
		}
	})
}
