package config

import (
	"fmt"
	"slices"
	"strings"
)

// SecretCertPrefix starts the IDs of the managed certificates that the Ingress controller takes from Secrets.
const SecretCertPrefix = "ingress.secret."

// maxManagedCertNameLen limits the name of a managed certificate to the maximum length of a host name.
const maxManagedCertNameLen = 253

// CheckManagedCertName returns an error unless name can identify a certificate in "weir cert add" and "managed:NAME".
func CheckManagedCertName(name string) error {
	const wordChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
	if name == "" || len(name) > maxManagedCertNameLen || strings.Trim(name, wordChars+".-") != "" || !strings.Contains(wordChars, name[:1]) {
		return fmt.Errorf(`invalid certificate name %q: use up to %d letters, digits, "_", "." and "-", and do not start with "." or "-"`,
			name, maxManagedCertNameLen)
	}
	return nil
}

// addManagedCertKeys adds an entry to CertificateKeys for each "ssl_certificate managed:NAME", whose private key weir
// stores with the certificate.
func addManagedCertKeys(t *TLS) error {
	for i, c := range t.Certificates {
		name, ok := ManagedCertificateID(c.Value)
		if !ok || i > len(t.CertificateKeys) || (i < len(t.CertificateKeys) && t.CertificateKeys[i].Value == c.Value) {
			continue
		}
		if err := CheckManagedCertName(name); err != nil && !hasVars(name) {
			return c.Pos.Errorf("%v", err)
		}
		t.CertificateKeys = slices.Insert(slices.Clone(t.CertificateKeys), i, c) // clone the list, because other servers may share it
	}
	return nil
}
