package tlsconfig

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"hash"
	"math/big"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/youmark/pkcs8"
)

// decryptWithPasswords decrypts a key with the first password that works.
func decryptWithPasswords(passwords [][]byte, decrypt func(password []byte) (any, error)) (crypto.Signer, error) {
	if len(passwords) == 0 {
		return nil, errors.New(reasonNoPassword)
	}
	var lastErr error
	for _, p := range passwords {
		key, err := asSigner(decrypt(p))
		if err == nil {
			return key, nil
		}
		lastErr = err
		if errors.As(err, new(unsupportedEncryptionError)) || errors.As(err, new(unsupportedKeyTypeError)) {
			return nil, err // an unsupported algorithm or key type fails with every password
		}
	}
	return nil, fmt.Errorf("%s: none of the %d passwords in ssl_password_file decrypts the key: %w", reasonBadDecrypt, len(passwords), lastErr)
}

// unsupportedEncryptionError names an unsupported key encryption algorithm.
type unsupportedEncryptionError string

func (e unsupportedEncryptionError) Error() string {
	return fmt.Sprintf("%s: the key is encrypted with %s, which is not supported; "+
		"convert it with \"openssl pkcs8 -topk8 -v2 aes-256-cbc -in OLD.key -out NEW.key\"", reasonUnsupported, string(e))
}

// decryptLegacyPEM decrypts the format that OpenSSL wrote before version 3: a PKCS#1 or SEC1 key with Proc-Type and
// DEK-Info headers.
func decryptLegacyPEM(block *pem.Block, password []byte) (any, error) {
	//lint:ignore SA1019 the form is weak but in use, and files are the operator's own
	der, err := x509.DecryptPEMBlock(block, password)
	if err != nil && !errors.Is(err, x509.IncorrectPasswordError) {
		name, _, _ := strings.Cut(block.Headers["DEK-Info"], ",")
		return nil, unsupportedEncryptionError(name)
	}
	if err != nil {
		return nil, err
	}
	return parseDERKey(block.Type, der)
}

// pkcs8Algorithm is an encryption scheme, cipher or hash used in encrypted PKCS#8 keys.
type pkcs8Algorithm struct {
	oid             string
	unsupportedName string

	newHash   func() hash.Hash                   // the hash for deriving the key from the password
	keySize   int                                // in bytes
	newCipher func([]byte) (cipher.Block, error) // nil if not a supported cipher
}

func pkcs8Algorithms() []pkcs8Algorithm {
	return []pkcs8Algorithm{
		{oid: "1.2.840.113549.2.7", newHash: sha1.New},
		{oid: "1.2.840.113549.2.8", newHash: crypto.SHA224.New},
		{oid: "1.2.840.113549.2.9", newHash: crypto.SHA256.New},
		{oid: "1.2.840.113549.2.10", newHash: crypto.SHA384.New},
		{oid: "1.2.840.113549.2.11", newHash: crypto.SHA512.New},
		{oid: "1.2.840.113549.3.7", keySize: 24, newCipher: des.NewTripleDESCipher},
		{oid: "2.16.840.1.101.3.4.1.2", keySize: 16, newCipher: aes.NewCipher},
		{oid: "2.16.840.1.101.3.4.1.22", keySize: 24, newCipher: aes.NewCipher},
		{oid: "2.16.840.1.101.3.4.1.42", keySize: 32, newCipher: aes.NewCipher},
		{oid: "1.2.392.200011.61.1.1.1.2", unsupportedName: "CAMELLIA-128-CBC"},
		{oid: "1.2.392.200011.61.1.1.1.3", unsupportedName: "CAMELLIA-192-CBC"},
		{oid: "1.2.392.200011.61.1.1.1.4", unsupportedName: "CAMELLIA-256-CBC"},
		{oid: "1.2.410.200046.1.1.2", unsupportedName: "ARIA-128-CBC"},
		{oid: "1.2.410.200046.1.1.7", unsupportedName: "ARIA-192-CBC"},
		{oid: "1.2.410.200046.1.1.12", unsupportedName: "ARIA-256-CBC"},
		{oid: "1.3.14.3.2.7", unsupportedName: "DES-CBC"},
		{oid: "1.2.840.113549.3.2", unsupportedName: "RC2-CBC"},
		{oid: "1.2.840.113549.1.5.3", unsupportedName: "PBE-MD5-DES"},
		{oid: "1.2.840.113549.1.5.10", unsupportedName: "PBE-SHA1-DES"},
		{oid: "1.2.840.113549.1.12.1.1", unsupportedName: "PBE-SHA1-RC4-128"},
		{oid: "1.2.840.113549.1.12.1.5", unsupportedName: "PBE-SHA1-RC2-128"},
		{oid: "1.2.840.113549.1.12.1.6", unsupportedName: "PBE-SHA1-RC2-40"},
	}
}

// lookupAlgorithm returns the algorithm with an OID, or an error that names it if it is unsupported.
func lookupAlgorithm(id asn1.ObjectIdentifier) (pkcs8Algorithm, error) {
	list := pkcs8Algorithms()
	i := slices.IndexFunc(list, func(a pkcs8Algorithm) bool { return a.oid == id.String() })
	switch {
	case i < 0:
		return pkcs8Algorithm{}, unsupportedEncryptionError("the algorithm " + id.String())
	case list[i].unsupportedName != "":
		return pkcs8Algorithm{}, unsupportedEncryptionError(list[i].unsupportedName)
	}
	return list[i], nil
}

var errMalformedKey = errors.New("malformed encrypted key")

// decryptPKCS8 decrypts a PKCS#8 key that uses PBES2 (RFC 8018) or PKCS#12's SHA-1 with triple DES (RFC 7292).
func decryptPKCS8(der, password []byte) (any, error) {
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Data      []byte
	}
	if rest, err := asn1.Unmarshal(der, &info); err != nil || len(rest) > 0 || len(info.Data) == 0 || len(info.Data)%8 != 0 {
		return nil, errMalformedKey
	}
	var block cipher.Block
	var iv []byte
	var err error
	params := info.Algorithm.Parameters.FullBytes
	switch info.Algorithm.Algorithm.String() {
	case "1.2.840.113549.1.5.13":
		if usesScrypt(params) {
			key, _, err := pkcs8.ParsePrivateKey(der, password)
			return key, err
		}
		block, iv, err = newPBES2Cipher(params, password)
	case "1.2.840.113549.1.12.1.3":
		block, iv, err = newPKCS12Cipher(params, password)
	default:
		_, err = lookupAlgorithm(info.Algorithm.Algorithm)
		err = cmp.Or(err, errMalformedKey) // the OID is known, but names a cipher or hash instead of an encryption scheme
	}
	if err != nil {
		return nil, err
	}
	if len(iv) != block.BlockSize() || len(info.Data)%len(iv) != 0 {
		return nil, errMalformedKey
	}
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(info.Data, info.Data)
	plaintext := info.Data[:len(info.Data)-min(len(info.Data), int(info.Data[len(info.Data)-1]))]
	key, err := x509.ParsePKCS8PrivateKey(plaintext)
	if err != nil {
		return nil, keyParseError(plaintext, x509.IncorrectPasswordError)
	}
	return key, nil
}

// pbes2Params identifies the key derivation function and the cipher.
type pbes2Params struct{ Derivation, Cipher pkix.AlgorithmIdentifier }

func usesScrypt(params []byte) bool {
	var p pbes2Params
	_, err := asn1.Unmarshal(params, &p)
	return err == nil && p.Derivation.Algorithm.String() == "1.3.6.1.4.1.11591.4.11"
}

// newPBES2Cipher returns the cipher and IV for PBES2 with PBKDF2.
func newPBES2Cipher(params, password []byte) (cipher.Block, []byte, error) {
	var p pbes2Params
	var derivation struct {
		Salt   []byte
		Rounds int
		Size   int                      `asn1:"optional"`
		Hash   pkix.AlgorithmIdentifier `asn1:"optional"`
	}
	var iv []byte
	if _, err := asn1.Unmarshal(params, &p); err != nil {
		return nil, nil, errMalformedKey
	}
	cipherAlg, err := lookupAlgorithm(p.Cipher.Algorithm)
	if err != nil {
		return nil, nil, err
	}
	_, err1 := asn1.Unmarshal(p.Cipher.Parameters.FullBytes, &iv)
	_, err2 := asn1.Unmarshal(p.Derivation.Parameters.FullBytes, &derivation)
	if err1 != nil || err2 != nil || cipherAlg.newCipher == nil || derivation.Rounds < 1 {
		return nil, nil, errMalformedKey
	}
	hashAlg := pkcs8Algorithm{newHash: sha1.New}
	if len(derivation.Hash.Algorithm) > 0 {
		hashAlg, err = lookupAlgorithm(derivation.Hash.Algorithm)
		if hashAlg.newHash == nil {
			return nil, nil, cmp.Or(err, errMalformedKey)
		}
	}
	key, err := pbkdf2.Key(hashAlg.newHash, string(password), derivation.Salt, derivation.Rounds, cipherAlg.keySize)
	if err != nil {
		return nil, nil, err
	}
	block, err := cipherAlg.newCipher(key)
	return block, iv, err
}

// newPKCS12Cipher returns the cipher and IV for PBE-SHA1-3DES.
func newPKCS12Cipher(params, password []byte) (cipher.Block, []byte, error) {
	var p struct {
		Salt   []byte
		Rounds int
	}
	if _, err := asn1.Unmarshal(params, &p); err != nil || len(p.Salt) == 0 || p.Rounds < 1 {
		return nil, nil, errMalformedKey
	}
	block, err := des.NewTripleDESCipher(pkcs12Key(1, password, p.Salt, p.Rounds, 24))
	return block, pkcs12Key(2, password, p.Salt, p.Rounds, 8), err
}

// pkcs12Key derives size bytes (RFC 7292, appendix B.2). purpose is 1 for a key and 2 for an IV.
func pkcs12Key(purpose byte, password, salt []byte, rounds, size int) []byte {
	const width = sha1.BlockSize
	var secret []byte // the password in NUL-terminated UTF-16
	for _, unit := range append(utf16.Encode([]rune(string(password))), 0) {
		secret = append(secret, byte(unit>>8), byte(unit))
	}
	fill := func(p []byte) []byte { // repeats p up to a whole number of blocks
		n := (len(p) + width - 1) / width * width
		return bytes.Repeat(p, n/len(p)+1)[:n]
	}
	input := append(fill(salt), fill(secret)...)
	modulus := new(big.Int).Lsh(big.NewInt(1), 8*width)
	var key []byte
	for len(key) < size {
		sum := sha1.Sum(append(bytes.Repeat([]byte{purpose}, width), input...))
		for range rounds - 1 {
			sum = sha1.Sum(sum[:])
		}
		key = append(key, sum[:]...)
		more := new(big.Int).SetBytes(fill(sum[:]))
		more.Add(more, big.NewInt(1))
		for i := 0; i < len(input); i += width {
			n := new(big.Int).SetBytes(input[i : i+width])
			n.Add(n, more).Mod(n, modulus).FillBytes(input[i : i+width])
		}
	}
	return key[:size]
}
