package cli

import (
	"testing"
)

func TestExpandPlaceholders(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"10.0.0.7:8080":       "10.0.0.7:8080|10.0.0.7|8080|{other}",
		"[::1]:80":            "[::1]:80|::1|80|{other}",
		"unix:/run/{port} $a": "unix:/run/{port} $a|/run/{port} $a||{other}",
	} {
		if got := expandPlaceholders("{address}|{host}|{port}|{other}", address); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
