package config

import (
	"fmt"
	"testing"
)

// delete removes an exactly matching network or, with ranges, the overlapping part of every range.
func TestGeoDelete(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ text, want string }{
		{"10.0.0.0/8 a; 10.1.0.0/16 b; delete 10.0.0.0/8; 10.0.0.0/8 c;", "10.1.0.0/16=b 10.0.0.0/8=c "},
		{"ranges; 10.0.0.0-10.0.0.9 a; delete 10.0.0.3-10.0.0.5;", "10.0.0.0-10.0.0.2=a 10.0.0.6-10.0.0.9=a "},
		{
			"ranges; 10.0.0.0-10.0.0.4 a; 10.0.0.5-10.0.0.9 b; delete 10.0.0.4-10.0.0.5; 10.0.0.5-10.0.0.5 c;",
			"10.0.0.0-10.0.0.3=a 10.0.0.6-10.0.0.9=b 10.0.0.5-10.0.0.5=c ",
		},
		{"ranges; 10.0.0.0-10.0.0.4 a; delete 10.0.0.0-10.0.0.9;", ""},
	} {
		cfg, err := loadText("http { geo $g { " + c.text + " } server { } }")
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, e := range cfg.HTTP.Geos[0].Entries {
			if e.Prefix.IsValid() {
				got += fmt.Sprintf("%s=%s ", e.Prefix, e.Value)
			} else {
				got += fmt.Sprintf("%s-%s=%s ", e.Low, e.High, e.Value)
			}
		}
		if got != c.want || len(cfg.Warnings) > 0 {
			t.Errorf("%s: %s, want %s; %v", c.text, got, c.want, cfg.Warnings)
		}
	}
}
