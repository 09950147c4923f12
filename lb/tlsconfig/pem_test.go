package tlsconfig

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestCommonPEMFileVariants checks that formatting differences are tolerated, and that errors for other files name the
// cause.
func TestCommonPEMFileVariants(t *testing.T) {
	t.Parallel()
	a := newTestCA(t, "ca")
	leaf, key := a.issue(leafOptions{name: "leaf"})
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	text := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	one := text("CERTIFICATE", leaf.Raw)
	two := text("CERTIFICATE", a.cert.Raw)
	private := text("PRIVATE KEY", secret)
	utf16 := "\xff\xfe" + strings.Join(strings.Split(one, ""), "\x00") + "\x00"
	for _, tt := range []struct{ name, certificate, key, failure string }{
		{"as it is", one + two, private, ""},
		{"byte-order marks", "\ufeff" + one + two, "\ufeff" + private, ""},
		{"lines of Windows", strings.ReplaceAll(one+two, "\n", "\r\n"), strings.ReplaceAll(private, "\n", "\r\n"), ""},
		{"lines of old Macs", strings.ReplaceAll(one+two, "\n", "\r"), private, ""},
		{"text around", "Bag Attributes\n  friendlyName: x\n" + one + "\n\nsubject=y\n" + two + "end", "# key\n" + private, ""},
		{"no last line feed", strings.TrimSpace(one), strings.TrimSpace(private), ""},
		{"UTF-16", utf16, private, ""},
		{"UTF-16, then ASCII", utf16 + two, private, "begins in UTF-16 and continues in ASCII"},
		{"first is truncated", one[:200], private, "PEM routines::bad end line: the PEM block at line 1 is truncated or malformed"},
		{"second is truncated", one + two[:200], private, fmt.Sprintf("the PEM block at line %d is truncated", 1+strings.Count(one, "\n"))},
		{"an end is missing", strings.ReplaceAll(one, "-----END CERTIFICATE-----\n", "") + two, private, "the PEM block at line 1 is truncated"},
		{"key is truncated", one, private[:90], "PEM routines::bad end line"},
		{"empty", "", private, "no start line:Expecting: TRUSTED CERTIFICATE: the file is empty"},
		{"DER", string(leaf.Raw), private, "convert DER or PKCS#12 with openssl"},
		{"key in DER", one, string(secret), "convert DER or PKCS#12 with openssl"},
		{"PKCS#12", "0\x07\x02\x01\x03\x30\x02\x05\x00", private, "convert DER or PKCS#12 with openssl"},
		{"PKCS#7", text("PKCS7", []byte("0\x00")), private, "the file contains no certificate, only PKCS7"},
		{"exchanged", private, one, "the file contains no certificate, only PRIVATE KEY"},
		{"no key", one, one + two, "the file contains no private key, only CERTIFICATE"},
		{"indented", strings.ReplaceAll("\n"+one, "\n", "\n  "), private, "the -----BEGIN marker in line 2"},
		{"other text", "see the wiki", private, "the file is not in PEM format"},
		{"chain in the wrong order", two + one, private,
			"key values mismatch: the key matches certificate 2 of the chain; move that certificate to the top of the file"},
	} {
		_, err := new(FileLoader).loadKeyPair(KeyPair{writeFile(t, []byte(tt.certificate)), writeFile(t, []byte(tt.key))}, nil)
		wantError(t, tt.name, err, tt.failure)
		if err != nil && strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: more than one line: %q", tt.name, err)
		}
	}
}

// TestUnparsableCertificateInBundle checks that a certificate that OpenSSL accepts but crypto/x509 rejects, such as one
// with a negative serial number, does not affect the rest of the file.
func TestUnparsableCertificateInBundle(t *testing.T) {
	t.Parallel()
	a := newTestCA(t, "a")
	b := newTestCA(t, "b")
	odd := bytes.Clone(b.cert.Raw)
	serial, err := asn1.Marshal(b.cert.SerialNumber)
	if err != nil {
		t.Fatal(err)
	}
	odd[bytes.Index(odd, serial)+2] |= 0x80 // set the sign bit of the serial number
	if _, err := x509.ParseCertificate(odd); err == nil {
		t.Fatal("ParseCertificate succeeded, want an error")
	}
	damaged := []byte("neither")
	leaf, key := a.issue(leafOptions{name: "leaf"})
	bundle := func(list ...[]byte) string {
		var text []byte
		for _, der := range list {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
		}
		return writeFile(t, text)
	}
	var logged []string
	files := &FileLoader{Warn: func(text string) { logged = append(logged, text) }}
	mixed := bundle(odd, a.cert.Raw)
	list, err := files.loadCAs(mixed)
	if err != nil || len(list) != 1 || !list[0].Equal(a.cert) {
		t.Errorf("%d authorities, %v", len(list), err)
	}
	if want := fmt.Sprintf("ignoring malformed trusted certificate 1 in %q: ", mixed); len(logged) != 1 || !strings.HasPrefix(logged[0], want) {
		t.Errorf("logged %q", logged)
	}
	_, err = files.loadCAs(bundle(odd))
	wantError(t, "none is left", err, "SSL_CTX_load_verify_locations", "x509: ")
	_, err = files.loadCAs(bundle(a.cert.Raw, damaged))
	wantError(t, "damaged", err, "certificate 2 is malformed")

	pair := writeKeyPair(t, key, leaf)
	c, err := files.LoadCertificate(KeyPair{bundle(leaf.Raw, odd), pair.Key}, "")
	if err != nil || !bytes.Equal(c.Certificate[1], odd) {
		t.Errorf("a chain with an unparsable certificate: %v", err)
	}
	_, err = files.LoadCertificate(KeyPair{bundle(leaf.Raw, damaged), pair.Key}, "")
	wantError(t, "damaged chain", err, "certificate 2 is malformed")
}

func TestValidityWarnings(t *testing.T) {
	t.Parallel()
	a := newTestCA(t, "ca")
	past := time.Now().Add(-time.Minute)
	future := time.Now().Add(time.Hour)
	load := func(o leafOptions) func(*FileLoader) error {
		c, key := a.issue(o)
		return func(f *FileLoader) error { _, err := f.LoadCertificate(writeKeyPair(t, key, c), ""); return err }
	}
	chained := func(end time.Time) func(*FileLoader) error {
		c, key := a.issue(leafOptions{name: "x"})
		next, _ := a.issue(leafOptions{name: "y", end: end})
		return func(f *FileLoader) error { _, err := f.LoadCertificate(writeKeyPair(t, key, c, next), ""); return err }
	}
	trusted := func(ends ...time.Time) func(*FileLoader) error {
		var text []byte
		for _, end := range ends {
			c, _ := a.issue(leafOptions{name: "x", end: end})
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
		}
		return func(f *FileLoader) error { _, err := f.loadCAs(writeFile(t, text)); return err }
	}
	revocations := func(next time.Time) func(*FileLoader) error {
		return func(f *FileLoader) error { _, err := f.loadCRLs(writeFile(t, a.revoke(next))); return err }
	}
	for _, tt := range []struct {
		name string
		act  func(*FileLoader) error
		want string
	}{
		{"good", load(leafOptions{name: "x"}), ""},
		{"old", load(leafOptions{name: "x", end: past}), "has expired: it was valid until " + formatTime(past)},
		{"early", load(leafOptions{name: "x", start: future}), "is not valid until " + formatTime(future)},
		{"old one in the chain", chained(past), "certificate 2 of "},
		{"good one in the chain", chained(future), ""},
		{"old authorities", trusted(past), "have expired: certificates issued by them will be rejected"},
		{"good authorities", trusted(past, future), ""},
		{"good list", revocations(future), ""},
		{"old list", revocations(past), "expired at " + formatTime(past)},
	} {
		logged := ""
		if err := tt.act(&FileLoader{Warn: func(text string) { logged += text }}); err != nil {
			t.Fatal(err)
		}
		if (logged != "") != (tt.want != "") || !strings.Contains(logged, tt.want) {
			t.Errorf("%s: logged %q, want %q", tt.name, logged, tt.want)
		}
	}
}

func TestConcatenatedFilesWithByteOrderMarksKeepAllBlocks(t *testing.T) {
	t.Parallel()
	block := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("0\x00")}))
	for _, file := range []string{"\ufeff" + block, "\xff\xfe" + strings.Join(strings.Split(block, ""), "\x00") + "\x00"} {
		if list, err := decodePEMBlocks([]byte(file + file)); len(list) != 2 {
			t.Errorf("%q twice: got %d blocks, %v", file, len(list), err)
		}
	}
}
