package ascii

import (
	"slices"
	"testing"
)

func TestCase(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ text, lower, upper string }{
		{"", "", ""},
		{"@AZ[`az{", "@az[`az{", "@AZ[`AZ{"},
		{"Über Uns ä", "Über uns ä", "ÜBER UNS ä"},
		{"\u212a\u017f\xffA", "\u212a\u017f\xffa", "\u212a\u017f\xffA"},
	} {
		input := []byte(tt.text)
		if got := ToLower(input); string(got) != tt.lower || string(input) != tt.text {
			t.Errorf("ToLower(%q) = %q, input now %q", tt.text, got, input)
		}
		if got := ToUpper(tt.text); got != tt.upper {
			t.Errorf("ToUpper(%q) = %q", tt.text, got)
		}
		if !EqualFold(tt.lower, []byte(tt.upper)) {
			t.Errorf("%q and %q differ", tt.lower, tt.upper)
		}
	}
	for a, b := range map[string]string{"Ä": "ä", "\u212a": "k", "\xfe": "\xff", "@": "`", "a": "ab"} {
		if EqualFold(a, b) {
			t.Errorf("%q and %q are equal", a, b)
		}
	}
}

func TestSpace(t *testing.T) {
	t.Parallel()
	const text = " \t\u00a0a\u2003b \xff\u0085\r\n"
	if got := TrimSpace(text); got != "\u00a0a\u2003b \xff\u0085" {
		t.Errorf("TrimSpace = %q", got)
	}
	if got := Fields(text); !slices.Equal(got, []string{"\u00a0a\u2003b", "\xff\u0085"}) {
		t.Errorf("Fields = %q", got)
	}
}
