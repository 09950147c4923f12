package acme

import (
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"slices"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/weir-lb/weir/node/store"
)

// storedAccount is an account document with its place in the store.
type storedAccount struct {
	account
	store       *store.Store
	documentKey string
	revision    uint64
}

func (a *storedAccount) save(ctx context.Context) (err error) {
	a.revision, err = a.store.Write(ctx, accountDocument(a.documentKey).Put(&a.account).If(a.revision))
	if err != nil {
		return storeError{err}
	}
	return nil
}

// accountPublicKey returns the public key of "account_key FILE" in DER, or nil.
func (is *issuer) accountPublicKey() []byte {
	if is.accountKey == nil {
		return nil
	}
	public, _ := x509.MarshalPKIXPublicKey(is.accountKey.Public()) // cannot fail for ECDSA and RSA
	return public
}

// accountDocumentKey returns the store key of the ACME account, a hash of the CA's URI, the account key and the
// external key ID.
func (is *issuer) accountDocumentKey() string {
	return accountKeyPrefix + hashOf(is.URI, is.AccountKeyType, is.accountPublicKey(), is.ExternalKeyID)
}

// withAccount makes the stored account the session's, and calls f while no other job of the issuer can change it.
func (s *caSession) withAccount(ctx context.Context, st *store.Store, f func(*storedAccount) error) (err error) {
	select {
	case s.accountLock <- struct{}{}:
		defer func() { <-s.accountLock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	a := &storedAccount{store: st, documentKey: s.accountDocumentKey()}
	a.account, a.revision, err = accountDocument(a.documentKey).Read(st)
	if err != nil {
		return storeError{err}
	}
	s.account = acme.Account{PrivateKey: s.accountKey, Location: a.URL}
	if s.accountKey == nil {
		s.account.PrivateKey, err = s.loadOrGenerateKey(ctx, a, &a.Key)
	}
	if err != nil {
		return err
	}
	return f(a)
}

// loadOrGenerateKey returns the key in a field of a. It stores a new key before it is registered, so that it cannot be
// lost: an external account binding (EAB) key may be valid for only one registration.
func (s *caSession) loadOrGenerateKey(ctx context.Context, a *storedAccount, field *[]byte) (key crypto.Signer, err error) {
	if *field == nil {
		*field, err = generateKey(s.AccountKeyType)
		if err == nil {
			err = a.save(ctx)
		}
		if err != nil {
			return nil, err
		}
	}
	key, err = parseKey(*field)
	if err != nil {
		return nil, storeError{err}
	}
	return key, nil
}

// login loads the ACME account from the store, and registers it with the CA if necessary.
func (s *caSession) login(ctx context.Context, st *store.Store) error {
	return s.withAccount(ctx, st, func(a *storedAccount) error {
		if a.URL != "" {
			return nil
		}
		if err := s.register(ctx, a, s.account.PrivateKey); err != nil {
			return s.registrationFailure(err)
		}
		return a.save(ctx)
	})
}

// updateContacts sends the configured contacts to the CA if they have changed.
func (s *caSession) updateContacts(ctx context.Context, st *store.Store) error {
	return s.withAccount(ctx, st, func(a *storedAccount) error {
		if len(s.Contacts) == 0 || slices.Equal(a.Contacts, s.Contacts) {
			return nil
		}
		request := s.account
		request.Contact = s.Contacts
		if _, err := s.client.UpdateAccount(ctx, request); err != nil {
			return err
		}
		a.Contacts = s.Contacts
		return a.save(ctx)
	})
}

// mayConcernAccount reports whether the rejection of an order can mean that its account is unusable. A CA that has given
// the account's URL to another key reports a malformed signature.
func mayConcernAccount(err error) bool {
	types := []string{acme.ProblemTypeAccountDoesNotExist, acme.ProblemTypeUnauthorized, acme.ProblemTypeMalformed}
	return slices.Contains(types, problemType(err))
}

// isDeactivated reports whether the error of a request for the account itself means that the CA refuses its key (RFC 8555,
// 7.3.6).
func isDeactivated(err error) bool { return problemType(err) == acme.ProblemTypeUnauthorized }

// accountStatusError returns the error that other CAs respond with, for a CA that returns an account that is not valid.
func accountStatusError(a *acme.Account) error {
	if a.Status == "" || a.Status == acme.StatusValid {
		return nil
	}
	return acme.Problem{Type: acme.ProblemTypeUnauthorized, Detail: "the account has status " + a.Status}
}

// errAccountIsValid is the result of recoverAccount if there is nothing to recover.
var errAccountIsValid = errors.New("the account is valid")

// recoverAccount finds out whether the CA has rejected an order because it has forgotten or deactivated the account, and
// if so registers again.
func (s *caSession) recoverAccount(ctx context.Context, st *store.Store, rejection error) error {
	rejectedURL := s.account.Location
	return s.withAccount(ctx, st, func(a *storedAccount) error {
		if a.URL != rejectedURL { // another job has recovered it
			return nil
		}
		err := rejection
		if problemType(rejection) != acme.ProblemTypeAccountDoesNotExist {
			err = s.checkAccount(ctx)
		}
		if !s.isRejection(err) {
			return cmp.Or(err, errAccountIsValid)
		}
		if !isDeactivated(err) {
			err = s.register(ctx, a, s.account.PrivateKey)
		}
		if isDeactivated(err) {
			err = s.registerNewKey(ctx, a)
		}
		if err != nil {
			return s.registrationFailure(err)
		}
		return a.save(ctx)
	})
}

// checkAccount returns an error unless the CA accepts the session's account.
func (s *caSession) checkAccount(ctx context.Context) error {
	current, err := s.client.UpdateAccount(ctx, s.account) // an empty update (RFC 8555, 7.3.3)
	if err != nil {
		return err
	}
	return accountStatusError(&current)
}

// registerNewKey replaces a deactivated account. The old one stays in a until the CA has accepted the new one, so that a CA
// that refuses all requests for a while does not cost a working account.
func (s *caSession) registerNewKey(ctx context.Context, a *storedAccount) error {
	if s.accountKey != nil {
		return nonTransientErrorf(`the CA refuses the account of %s; replace that key or remove "account_key", and reload`, s.AccountKeyFile)
	}
	key, err := s.loadOrGenerateKey(ctx, a, &a.NextKey)
	if err != nil {
		return err
	}
	if err := s.register(ctx, a, key); err != nil {
		return err
	}
	a.Key = a.NextKey
	a.NextKey = nil
	return nil
}

// register creates the account for key, or finds the one that exists, and records it in the session and in a.
func (s *caSession) register(ctx context.Context, a *storedAccount, key crypto.Signer) error {
	request := acme.Account{PrivateKey: key, Contact: s.Contacts, TermsOfServiceAgreed: s.AcceptTerms}
	if s.externalAccountKey != nil {
		binding := acme.EAB{KeyID: s.ExternalKeyID, MACKey: base64.RawURLEncoding.EncodeToString(s.externalAccountKey)}
		if err := request.SetExternalAccountBinding(ctx, s.client, binding); err != nil {
			return err
		}
	}
	created, err := s.client.NewAccount(ctx, request)
	if err == nil {
		err = accountStatusError(&created)
	}
	if err != nil {
		return err
	}
	if created.Location == "" {
		return nonTransientErrorf("the CA returned an account without a URL")
	}
	s.account = acme.Account{PrivateKey: key, Location: created.Location}
	a.URL = created.Location
	a.Contacts = s.Contacts
	return nil
}

// registrationFailure adds the likely fix to the CA's rejection of an account.
func (s *caSession) registrationFailure(err error) error {
	switch meta := s.directory.Meta; {
	case isStoreError(err), errors.As(err, new(*issuanceFailure)), !s.isRejection(err):
	case meta.TermsOfService != "" && !s.AcceptTerms:
		return nonTransientErrorf(`the CA requires that you accept its terms of service; read %s and add "accept_terms_of_service" to the issuer`,
			sanitizeForLog(meta.TermsOfService))
	case meta.ExternalAccountRequired && s.externalAccountKey == nil:
		return nonTransientErrorf(`the CA requires external account binding; add "external_account_key" to the issuer`)
	case s.externalAccountKey != nil:
		return nonTransientErrorf(`cannot register the ACME account: %v; check "external_account_key"`, s.transport.classify(err, time.Now()))
	}
	return err
}
