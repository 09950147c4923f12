package acme

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/store"
)

// Store key prefixes of this package's documents. Each is followed by a certificate ID, or by a hash for an account.
const (
	scheduleKeyPrefix = "acme/schedule/"
	orderKeyPrefix    = "acme/order/"
	accountKeyPrefix  = "acme/account/"
)

const documentVersion = 1

// renewalSchedule records when a certificate is next ordered or its renewal window checked. It is rewritten whenever the
// certificate's ACME order changes.
type renewalSchedule struct {
	Ordering bool `json:"ordering,omitempty"` // an issuance attempt is unfinished; a new Raft leader resumes it at once

	// Fields that describe the current certificate.
	Serial      string    `json:"serial,omitempty"`
	IssuerURI   string    `json:"issuer,omitempty"`
	RenewAt     time.Time `json:"renew_at,omitzero"`
	WindowStart time.Time `json:"window_start,omitzero"` // start of the CA's suggested renewal window, in which RenewAt was chosen
	WindowEnd   time.Time `json:"window_end,omitzero"`
	CheckAt     time.Time `json:"check_at,omitzero"`  // when to query the CA's renewal window again; zero if the CA offers none
	Rotation    int       `json:"rotation,omitempty"` // position of the challenge type to start with, for names that Validated lacks

	orderFailures
	Partial partialSchedule `json:"partial,omitzero"`

	// Challenge types by name. The schedules of early releases have only Rotation.
	Validated         map[string]string `json:"validated,omitempty"`          // the type that last succeeded
	FailedValidations map[string]string `json:"failed_validations,omitempty"` // the type that has failed since; see failedValidationKey
}

// orderFailures describes the failed attempts since a certificate with all names was issued.
type orderFailures struct {
	Failures         int        `json:"failures,omitempty"`
	Rejections       int        `json:"rejections,omitempty"` // how many of Failures were rejections by the CA rather than transient errors
	FailedAt         time.Time  `json:"failed_at,omitzero"`
	RetryAt          time.Time  `json:"retry_at,omitzero"`
	RateLimitedUntil rateLimits `json:"rate_limited_until,omitempty"`
	Settings         string     `json:"settings,omitempty"` // hash of the issuer settings at the last failure
}

// rateLimits has the time at which each CA's rate limit ends, by issuer URI.
type rateLimits map[string]time.Time

func (l *rateLimits) set(is *issuer, until time.Time) {
	if *l == nil {
		*l = rateLimits{}
	}
	(*l)[is.URI] = until
}

// order is an ACME certificate order that is still in progress. It is stored encrypted.
type order struct {
	IssuerURI  string      `json:"issuer"`
	Key        []byte      `json:"key"`           // the certificate's private key, in PEM
	URL        string      `json:"url,omitempty"` // empty until the CA has created the order
	StartedAt  time.Time   `json:"started_at"`
	Challenges []challenge `json:"challenges,omitempty"`
	// OmittedNames has the configured names that a partial order lacks.
	OmittedNames []string `json:"omitted_names,omitempty"`
}

// maxOrderAge is how long an order is resumed. Some CAs never finish an order, or keep failing on it.
const maxOrderAge = 30 * time.Minute

// isExpired reports whether the order should be replaced. A start in the future means that the clock was wrong.
func (o *order) isExpired(now time.Time) bool { return now.Sub(o.StartedAt).Abs() > maxOrderAge }

// addChallenge adds c unless the order has it. Earlier challenges stay, so that their DNS records are removed in the end.
func (o *order) addChallenge(c challenge) {
	if !slices.Contains(o.Challenges, c) {
		o.Challenges = append(o.Challenges, c)
	}
}

// challenge holds what any node needs to answer one ACME domain validation challenge.
type challenge struct {
	Type             string `json:"type"`
	Name             string `json:"name"` // a DNS name without "*.", or an IP address
	Token            string `json:"token"`
	KeyAuthorization string `json:"key_authorization"`
}

// account is an account with a CA. It is stored encrypted.
type account struct {
	Key      []byte   `json:"key,omitempty"` // the account's private key in PEM; empty if the configuration names a key file
	URL      string   `json:"url,omitempty"` // the account's URL at the CA; empty until registered
	Contacts []string `json:"contacts,omitempty"`
	NextKey  []byte   `json:"next_key,omitempty"` // replaces the Key of a deactivated account once it is registered
	// IssuerDomain names the CA in the records of dns-persist-01. It is empty until the CA has offered that challenge.
	IssuerDomain string `json:"issuer_domain,omitempty"`
}

func scheduleDocument(id string) store.Document[renewalSchedule] {
	return store.Document[renewalSchedule]{
		Key:             scheduleKeyPrefix + id,
		Version:         documentVersion,
		IncludeInBackup: true,
		WrapError:       wrapReadError,
	}
}

func orderDocument(id string) store.Document[order] {
	return store.Document[order]{Key: orderKeyPrefix + id, Version: documentVersion, Encrypt: true, WrapError: wrapReadError}
}

func accountDocument(key string) store.Document[account] {
	return store.Document[account]{Key: key, Version: documentVersion, Encrypt: true, IncludeInBackup: true, WrapError: wrapReadError}
}

func wrapReadError(key string, err error) error {
	if version, ok := store.NewerVersion(err); ok {
		err = fmt.Errorf("the stored ACME data has format version %d, written by a newer weir; upgrade this node", version)
	}
	return fmt.Errorf("read %q: %w", key, err)
}

func encode(value any) []byte {
	data, _ := json.Marshal(value) // fails only for years beyond 9999, which neither JSON nor X.509 can supply
	return data
}

func (s renewalSchedule) toStoreWrite(id string, ifRevision uint64) store.Write {
	return scheduleDocument(id).Put(&s).If(ifRevision)
}

// toStoreWrite returns the write that stores o, or deletes the order if o is nil.
func (o *order) toStoreWrite(id string) store.Write {
	if o == nil {
		return orderDocument(id).Delete()
	}
	return orderDocument(id).Put(o)
}
