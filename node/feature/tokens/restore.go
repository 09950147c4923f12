package tokens

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

// adjustRestore makes a restore add the backup's tokens to the present ones, so that it does not lock out the person who runs it. A
// revocation counts whether the backup or the cluster has it.
func (r *registry) adjustRestore(plan *store.Import) (warnings []string, err error) {
	data, inBackup, _ := plan.Get(storedTokens.Key)
	if inBackup == 0 {
		return nil, nil
	}
	saved, err := storedTokens.Decode(data)
	if err != nil {
		return nil, err
	}
	present := r.newest()
	if admin.CodeOf(present.err) == admin.NodeVersionsTooOld { // a document that is damaged instead is replaced
		return nil, present.err
	}
	list := r.retained(present)
	list.Tokens = slices.DeleteFunc(list.Tokens, func(t record) bool { return isRevoked(plan, &t) })
	var added []string
	for _, t := range saved.Tokens {
		isInvalid := hasExpired(t.Expires, time.Now()) || isRevoked(r.store, &t) || isRevoked(plan, &t)
		switch {
		case isInvalid || list.findByHash(t.id()) != nil:
		case list.indexOf(t.Name) >= 0:
			warnings = append(warnings, fmt.Sprintf("token %q was not restored, because a different token has that name", t.Name))
		case len(list.Tokens) >= MaxTokens:
			warnings = append(warnings, fmt.Sprintf("token %q was not restored, because there are already %d tokens", t.Name, MaxTokens))
		default:
			list.Tokens = append(list.Tokens, t)
			added = append(added, t.Name)
		}
	}
	if len(added) > 0 {
		slices.Sort(added)
		warnings = append(warnings, fmt.Sprintf(
			"these API tokens of the backup are now valid: %s; revoke any that was revoked after the backup was taken", strings.Join(added, ", ")))
	}
	plan.Put(storedTokens.Put(&list))
	return warnings, nil
}
