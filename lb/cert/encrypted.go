package cert

import (
	"bytes"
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

// tryPasswords opens an encrypted key with the first password that fits.
func tryPasswords(passwords [][]byte, open func(password []byte) (any, error)) (crypto.Signer, error) {
	if len(passwords) == 0 {
		return nil, errors.New(noPassword)
	}
	var last error
	for _, p := range passwords {
		key, err := signer(open(p))
		if err == nil {
			return key, nil
		}
		if last = err; errors.As(err, new(unknownEncryption)) || errors.As(err, new(unknownKind)) {
			return nil, err // whatever the password
		}
	}
	return nil, fmt.Errorf("%s: none of the %d passwords opens the key: %w", badDecrypt, len(passwords), last)
}

// unknownEncryption names how a key is encrypted that cannot be opened here.
type unknownEncryption string

// Error implements error.
func (e unknownEncryption) Error() string {
	return fmt.Sprintf("%s: the key is encrypted by %s, which is not supported; convert it with \"openssl pkcs8 -topk8 -v2 aes-256-cbc -in OLD.key -out NEW.key\"", unsupported, string(e))
}

// openTraditional decrypts the form that OpenSSL wrote before version 3: headers Proc-Type and DEK-Info over a PKCS#1 or SEC1 key.
func openTraditional(block *pem.Block, password []byte) (any, error) {
	//lint:ignore SA1019 the form is weak but in use, and files are the operator's own
	der, err := x509.DecryptPEMBlock(block, password)
	if err != nil && !errors.Is(err, x509.IncorrectPasswordError) {
		name, _, _ := strings.Cut(block.Headers["DEK-Info"], ",")
		return nil, unknownEncryption(name)
	}
	if err != nil {
		return nil, err
	}
	return parseDER(block.Type, der)
}

// algorithm is one of the ways to encrypt a PKCS#8 key, or a part of one.
type algorithm struct {
	id   string
	name string

	hash  func() hash.Hash                   // of a key derivation
	size  int                                // of a cipher's key
	block func([]byte) (cipher.Block, error) // nil: it is not known here
}

func algorithms() []algorithm {
	return []algorithm{
		{id: "1.2.840.113549.2.7", hash: sha1.New},
		{id: "1.2.840.113549.2.8", hash: crypto.SHA224.New},
		{id: "1.2.840.113549.2.9", hash: crypto.SHA256.New},
		{id: "1.2.840.113549.2.10", hash: crypto.SHA384.New},
		{id: "1.2.840.113549.2.11", hash: crypto.SHA512.New},
		{id: "1.2.840.113549.3.7", size: 24, block: des.NewTripleDESCipher},
		{id: "2.16.840.1.101.3.4.1.2", size: 16, block: aes.NewCipher},
		{id: "2.16.840.1.101.3.4.1.22", size: 24, block: aes.NewCipher},
		{id: "2.16.840.1.101.3.4.1.42", size: 32, block: aes.NewCipher},
		{id: "1.2.392.200011.61.1.1.1.2", name: "CAMELLIA-128-CBC"},
		{id: "1.2.392.200011.61.1.1.1.3", name: "CAMELLIA-192-CBC"},
		{id: "1.2.392.200011.61.1.1.1.4", name: "CAMELLIA-256-CBC"},
		{id: "1.2.410.200046.1.1.2", name: "ARIA-128-CBC"},
		{id: "1.2.410.200046.1.1.7", name: "ARIA-192-CBC"},
		{id: "1.2.410.200046.1.1.12", name: "ARIA-256-CBC"},
		{id: "1.3.14.3.2.7", name: "DES-CBC"},
		{id: "1.2.840.113549.3.2", name: "RC2-CBC"},
		{id: "1.2.840.113549.1.5.3", name: "PBE-MD5-DES"},
		{id: "1.2.840.113549.1.5.10", name: "PBE-SHA1-DES"},
		{id: "1.2.840.113549.1.12.1.1", name: "PBE-SHA1-RC4-128"},
		{id: "1.2.840.113549.1.12.1.5", name: "PBE-SHA1-RC2-128"},
		{id: "1.2.840.113549.1.12.1.6", name: "PBE-SHA1-RC2-40"},
	}
}

// algorithmOf looks an identifier up; the error names what is not known here.
func algorithmOf(id asn1.ObjectIdentifier) (algorithm, error) {
	list := algorithms()
	i := slices.IndexFunc(list, func(a algorithm) bool { return a.id == id.String() })
	switch {
	case i < 0:
		return algorithm{}, unknownEncryption("the algorithm " + id.String())
	case list[i].name != "":
		return algorithm{}, unknownEncryption(list[i].name)
	}
	return list[i], nil
}

// errMalformed is an encrypted key that is damaged.
var errMalformed = errors.New("malformed encrypted key")

// openPKCS8 decrypts a PKCS#8 key: by PBES2 (RFC 8018), or by SHA-1 and triple DES as in PKCS#12 (RFC 7292).
func openPKCS8(der, password []byte) (any, error) {
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Data      []byte
	}
	if rest, err := asn1.Unmarshal(der, &info); err != nil || len(rest) > 0 || len(info.Data) == 0 || len(info.Data)%8 != 0 {
		return nil, errMalformed
	}
	var block cipher.Block
	var iv []byte
	var err error
	switch params := info.Algorithm.Parameters.FullBytes; info.Algorithm.Algorithm.String() {
	case "1.2.840.113549.1.5.13":
		if usesScrypt(params) {
			key, _, err := pkcs8.ParsePrivateKey(der, password)
			return key, err
		}
		block, iv, err = pbes2(params, password)
	case "1.2.840.113549.1.12.1.3":
		block, iv, err = pkcs12(params, password)
	default:
		_, err = algorithmOf(info.Algorithm.Algorithm)
	}
	if err != nil {
		return nil, err
	}
	if len(iv) != block.BlockSize() || len(info.Data)%len(iv) != 0 {
		return nil, errMalformed
	}
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(info.Data, info.Data)
	opened := info.Data[:len(info.Data)-min(len(info.Data), int(info.Data[len(info.Data)-1]))]
	key, err := x509.ParsePKCS8PrivateKey(opened)
	if err != nil {
		return nil, keyFault(opened, x509.IncorrectPasswordError)
	}
	return key, nil
}

// pbes2Params are the key derivation and the cipher.
type pbes2Params struct{ Derivation, Cipher pkix.AlgorithmIdentifier }

func usesScrypt(params []byte) bool {
	var p pbes2Params
	_, err := asn1.Unmarshal(params, &p)
	return err == nil && p.Derivation.Algorithm.String() == "1.3.6.1.4.1.11591.4.11"
}

// pbes2 makes the cipher of PBES2 with PBKDF2.
func pbes2(params, password []byte) (cipher.Block, []byte, error) {
	var p pbes2Params
	var derivation struct {
		Salt   []byte
		Rounds int
		Size   int                      `asn1:"optional"`
		Hash   pkix.AlgorithmIdentifier `asn1:"optional"`
	}
	var iv []byte
	if _, err := asn1.Unmarshal(params, &p); err != nil {
		return nil, nil, errMalformed
	}
	by, err := algorithmOf(p.Cipher.Algorithm)
	if err != nil {
		return nil, nil, err
	}
	_, err1 := asn1.Unmarshal(p.Cipher.Parameters.FullBytes, &iv)
	_, err2 := asn1.Unmarshal(p.Derivation.Parameters.FullBytes, &derivation)
	if err1 != nil || err2 != nil || by.block == nil || derivation.Rounds < 1 {
		return nil, nil, errMalformed
	}
	hashed := algorithm{hash: sha1.New}
	if len(derivation.Hash.Algorithm) > 0 {
		if hashed, err = algorithmOf(derivation.Hash.Algorithm); err != nil {
			return nil, nil, err
		}
	}
	key, err := pbkdf2.Key(hashed.hash, string(password), derivation.Salt, derivation.Rounds, by.size)
	if err != nil {
		return nil, nil, err
	}
	block, err := by.block(key)
	return block, iv, err
}

// pkcs12 makes the cipher of PBE-SHA1-3DES.
func pkcs12(params, password []byte) (cipher.Block, []byte, error) {
	var p struct {
		Salt   []byte
		Rounds int
	}
	if _, err := asn1.Unmarshal(params, &p); err != nil || len(p.Salt) == 0 || p.Rounds < 1 {
		return nil, nil, errMalformed
	}
	block, err := des.NewTripleDESCipher(pkcs12Key(1, password, p.Salt, p.Rounds, 24))
	return block, pkcs12Key(2, password, p.Salt, p.Rounds, 8), err
}

// pkcs12Key derives size bytes for a purpose (RFC 7292, appendix B.2): 1 a key, 2 an initialization vector.
func pkcs12Key(purpose byte, password, salt []byte, rounds, size int) []byte {
	const width = sha1.BlockSize
	var secret []byte // in UTF-16, with a zero at its end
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
