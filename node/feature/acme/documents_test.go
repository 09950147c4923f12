package acme

import (
	"errors"
	"fmt"
	"testing"

	"github.com/weir-lb/weir/node/store/storetest"
)

func TestDocumentFormats(t *testing.T) {
	t.Parallel()
	const at = `"2026-01-01T00:00:00Z"`
	const scheduleJSON = `{"version":1,"ordering":true,"serial":"1f","issuer":"ca","renew_at":` + at + `,"window_start":` + at +
		`,"window_end":` + at + `,"check_at":` + at + `,"rotation":1,"failures":3,"rejections":2,"failed_at":` + at + `,"retry_at":` + at +
		`,"rate_limited_until":{"ca":` + at + `},"settings":"s","validated":{"a":"http-01"},"failed_validations":{"ca a":"dns-01"}}`
	const orderJSON = `{"version":1,"issuer":"ca","key":"aw==","url":"u","started_at":` + at +
		`,"challenges":[{"type":"http-01","name":"a","token":"t","key_authorization":"t.k"}]}`
	const accountJSON = `{"version":1,"key":"aw==","url":"u","contacts":["c"],"next_key":"bg=="}`
	log := storetest.NewLog(t)
	s := log.NewNode(nil)
	storetest.Put(t, s, "acme/schedule/old", scheduleJSON)
	storetest.Put(t, s, "acme/order/old", orderJSON)
	storetest.Put(t, s, "acme/account/old", accountJSON)

	schedule, _, scheduleErr := scheduleDocument("old").Read(s)
	o, _, orderErr := orderDocument("old").Read(s)
	a, _, accountErr := accountDocument(accountKeyPrefix + "old").Read(s)
	if err := errors.Join(scheduleErr, orderErr, accountErr); err != nil {
		t.Fatal(err)
	}
	mustWrite(t, s, schedule.toStoreWrite("new", 0), o.toStoreWrite("new"), accountDocument(accountKeyPrefix+"new").Put(&a))
	log.Expect("acme/schedule/new", storetest.Stored{Data: scheduleJSON, Backup: true})
	log.Expect("acme/order/new", storetest.Stored{Data: orderJSON, Confidential: true})
	log.Expect("acme/account/new", storetest.Stored{Data: accountJSON, Confidential: true, Backup: true})
}

func TestNewerDocumentError(t *testing.T) {
	t.Parallel()
	const want = `read "acme/order/a": the stored ACME data has format version 2, written by a newer weir; upgrade this node`
	s := storetest.New(t)
	storetest.Put(t, s, "acme/order/a", `{"version":2}`)
	if err := withdrawChallenges(t.Context(), s, "a", func(challenge) bool { return true }); fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
