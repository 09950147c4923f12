package sticky

import (
	"bytes"
	"strconv"
	"strings"
	"testing"
)

// testKey returns a sticky key with a fixed test secret.
func testKey(n byte, state KeyState) Key {
	k := Key{State: state}
	for i := range k.Secret {
		k.Secret[i] = n
	}
	k.ID = KeyID(&k.Secret)
	return k
}

func mustKeys(t testing.TB, list ...Key) *KeyRing {
	t.Helper()
	k, err := NewKeyRing(list)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestKeyRing(t *testing.T) {
	t.Parallel()
	one := testKey(1, KeyActive)
	two := testKey(2, KeyStaged)
	twin := two
	twin.ID = one.ID
	for name, list := range map[string][]Key{
		"no sticky key is active":                              {two},
		"more than one sticky key is active":                   {one, testKey(2, KeyActive)},
		"duplicate sticky key ID " + strconv.Itoa(int(one.ID)): {one, twin},
	} {
		if _, err := NewKeyRing(list); err == nil || err.Error() != name {
			t.Errorf("%v, not %q", err, name)
		}
	}
	raw := bytes.Repeat([]byte{'z'}, 32)
	digits := strings.Repeat("7a", 32)
	for text, ok := range map[string]bool{
		string(raw):                             true,
		digits:                                  true,
		"# mine\n\n  " + digits + " \n":         true,
		digits[:32] + " # half\n" + digits[32:]: true,
		strings.ToUpper(digits) + "\n":          true,
		"":                                      false,
		digits[:63]:                             false,
		digits + "7a":                           false,
		digits[:62] + "xy":                      false,
		"# " + digits:                           false,
	} {
		secret, err := ParseKey([]byte(text))
		if (err == nil) != ok || (ok && string(secret[:]) != string(raw)) {
			t.Errorf("%q: %q, %v", text, secret, err)
		}
		if err != nil && strings.Contains(err.Error(), "7a") {
			t.Errorf("the error shows the secret: %v", err)
		}
	}
	if back, err := ParseKey(FormatKey(&one.Secret)); err != nil || back != one.Secret {
		t.Errorf("ParseKey cannot read FormatKey's output: %v", err)
	}
}
