package store

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// purgeRules holds the prefix purges whose files may still be on disk. Every file that is opened is checked against
// them until the purger has scanned all files.
type purgeRules struct {
	list          atomic.Pointer[purgeRuleList]
	mu            sync.Mutex // serializes updates
	purgerRunning bool       // guarded by mu
}

type purgeRule struct {
	prefix []byte
	until  int64 // entries written after this Zone.nextTimestamp value do not match
}

// active returns a read-only snapshot of the rules.
func (r *purgeRules) active() purgeRuleList {
	if list := r.list.Load(); list != nil {
		return *list
	}
	return nil
}

// purgeRuleList is a snapshot of the rules.
type purgeRuleList []purgeRule

// matches reports whether any rule purges e.
func (l purgeRuleList) matches(e *Entry) bool {
	for i := range l {
		if l[i].matches(e.keyText, e.slot.written) {
			return true
		}
	}
	return false
}

func (r *purgeRule) matches(text []byte, written int64) bool {
	return written <= r.until && bytes.HasPrefix(text, r.prefix)
}

// Purge removes the entry for a key text, with all its variants, and reports whether any existed. In-flight responses
// count as existing and will not be stored.
//
// A text that ends in "*" is a prefix: matching entries are hidden from Get at once, their files are removed in the
// background, and found is always true.
//
// An error, which has been logged, means that entries may remain and reappear. The caller may retry.
func (z *Zone) Purge(text []byte) (found bool, err error) {
	if n := len(text); n > 0 && text[n-1] == '*' {
		return true, z.purgePrefix(text[:n-1])
	}
	return z.Remove(text)
}

// Remove is like Purge but treats a trailing "*" literally.
func (z *Zone) Remove(text []byte) (found bool, err error) {
	key := KeyOf(text)
	keys := z.purgePending(func(x *Pending) bool { return x.key.group() == key.group() })
	found = len(keys) > 0
	variants, err := z.variants(key)
	for _, k := range append(keys, variants...) {
		removed, removeErr := z.removeFile(k, 0)
		found, err = found || removed, errors.Join(err, removeErr)
	}
	return found, err
}

// variants returns the existing keys of all variants of a main key, including itself. While the index is incomplete it
// also searches the disk.
func (z *Zone) variants(key Key) (keys []Key, err error) {
	s, hash := z.locate(&key)
	s.mu.Lock()
	for i := *s.bucket(hash); i != 0; i = s.records[i].next {
		if r := &s.records[i]; r.key.group() == key.group() {
			keys = append(keys, r.key)
		}
	}
	s.mu.Unlock()
	if !z.loading.Load() {
		return keys, nil
	}
	d, err := z.sys.Open(string(z.appendDir(nil, key.String())))
	if errors.Is(err, fs.ErrNotExist) {
		return keys, nil
	}
	if err != nil {
		z.diskErrors.report(z, opList, err)
		return keys, err
	}
	defer func() { _ = d.Close() }() // read-only
	names, err := d.Readdirnames(-1)
	if err != nil {
		z.diskErrors.report(z, opList, err)
	}
	for _, n := range names {
		if k, ok := parseKey(n); ok && k.group() == key.group() {
			keys = append(keys, k)
		}
	}
	return keys, err
}

// purgePrefix adds a rule, applies it to in-flight and live entries, and leaves the rest to the purger.
func (z *Zone) purgePrefix(prefix []byte) error {
	r, pendingKeys, err := z.addRule(bytes.Clone(prefix))
	for _, key := range pendingKeys {
		_, removeErr := z.removeFile(key, 0) // it may already be committed
		err = errors.Join(err, removeErr)
	}
	for _, e := range z.closeLive(func(e *Entry) bool { return r.matches(e.keyText, e.slot.written) }) {
		_, removeErr := z.removeFile(e.key, e.fingerprint)
		err = errors.Join(err, removeErr)
	}
	return err
}

// addRule activates a purge rule for prefix and returns the keys of the in-flight responses that it cancels.
func (z *Zone) addRule(prefix []byte) (r purgeRule, pendingKeys []Key, err error) {
	z.purges.mu.Lock()
	defer z.purges.mu.Unlock()
	list := slices.DeleteFunc(slices.Clone(z.purges.active()), func(o purgeRule) bool { return bytes.HasPrefix(o.prefix, prefix) })
	// The rule matches any write time until the in-flight responses are canceled. A response committed by then is older
	// than the timestamp taken afterwards.
	r = purgeRule{prefix: prefix, until: math.MaxInt64}
	interim := append(slices.Clone(list), r)
	z.purges.list.Store(&interim)
	pendingKeys = z.purgePending(func(x *Pending) bool { return bytes.HasPrefix(x.keyText, prefix) })
	r.until = z.nextTimestamp()
	err = z.setRules(append(list, r))
	z.startPurger()
	return r, pendingKeys, err
}

// setRules activates the rules and persists them for the next process. purgeRules.mu must be held.
func (z *Zone) setRules(list purgeRuleList) error {
	path := z.purgeLogPath()
	if len(list) == 0 {
		z.purges.list.Store(nil)
		err := z.sys.Remove(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			z.diskErrors.report(z, opRemove, err)
		}
		return err
	}
	z.purges.list.Store(&list)
	var text []byte
	for _, r := range list {
		text = strconv.AppendInt(text, r.until, 10)
		text = append(text, ' ')
		text = append(hex.AppendEncode(text, r.prefix), ".\n"...)
	}
	err := z.writePurgeLog(path, text)
	if err != nil {
		z.diskErrors.report(z, opWrite, err)
	}
	return err
}

func (z *Zone) purgeLogPath() string { return filepath.Join(z.path, "purges") }

func (z *Zone) writePurgeLog(path string, text []byte) error {
	temp := path + ".new"
	if err := z.sys.Remove(temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := z.sys.Create(temp)
	if err != nil {
		return err
	}
	err = errors.Join(z.sys.WriteAt(f, text, 0), f.Sync(), f.Close())
	if err != nil {
		return err
	}
	return z.sys.Rename(temp, path)
}

// loadPurgeLog loads the purges that an earlier process did not finish.
func (z *Zone) loadPurgeLog() {
	text, err := z.sys.ReadFile(z.purgeLogPath())
	if err != nil {
		return // usually there is no such file
	}
	list := parsePurgeLog(string(text), z.nextTimestamp())
	z.purges.mu.Lock()
	defer z.purges.mu.Unlock()
	known := z.purges.active()
	list = slices.DeleteFunc(list, func(r purgeRule) bool {
		return slices.ContainsFunc(known, func(k purgeRule) bool { return k.until >= r.until && bytes.Equal(k.prefix, r.prefix) })
	})
	if len(list) > 0 {
		list = append(list, known...)
		z.purges.list.Store(&list)
		z.startPurger()
	}
}

// parsePurgeLog parses the file that setRules writes, skipping incomplete lines. A complete line that does not parse
// comes from a newer version of weir and could match anything, so it purges everything written until now.
func parsePurgeLog(text string, now int64) (list purgeRuleList) {
	for line := range strings.Lines(text) {
		line, whole := strings.CutSuffix(line, ".\n")
		if !whole {
			continue
		}
		at, prefix, found := strings.Cut(line, " ")
		until, err := strconv.ParseInt(at, 10, 64)
		p, hexErr := hex.DecodeString(prefix)
		if !found || err != nil || hexErr != nil {
			p, until = nil, now
		}
		list = append(list, purgeRule{prefix: p, until: until})
	}
	return list
}

// startPurger starts the purger unless it is running. purgeRules.mu must be held.
func (z *Zone) startPurger() {
	if z.purges.purgerRunning {
		return
	}
	select {
	case <-z.background.stop:
		return
	default:
	}
	z.purges.purgerRunning = true
	z.background.wg.Go(z.runPurger)
}

// purgeRetryInterval is the delay before repeating an incomplete sweep.
const purgeRetryInterval = 10 * time.Second

// runPurger sweeps the zone until every rule has been applied to all files.
func (z *Zone) runPurger() {
	for wait := time.Duration(0); ; {
		for wait > 0 || z.loading.Load() {
			if !z.sleep(max(wait, z.conf.Load().Purger.Sleep)) {
				return
			}
			wait = 0
		}
		z.purges.mu.Lock()
		sweepStart := z.nextTimestamp() // all earlier rules are active by now
		z.purges.mu.Unlock()
		switch complete, stopped := z.sweep(); {
		case stopped:
			return
		case !complete:
			wait = purgeRetryInterval
		case z.retireRules(sweepStart):
			return
		}
	}
}

// retireRules removes the rules that are older than a complete sweep, and reports whether none remain.
func (z *Zone) retireRules(sweepStart int64) bool {
	z.purges.mu.Lock()
	defer z.purges.mu.Unlock()
	var remaining purgeRuleList
	for _, r := range z.purges.active() {
		if r.until > sweepStart {
			remaining = append(remaining, r)
		}
	}
	_ = z.setRules(remaining) // errors are logged; the next process repeats rules left on disk
	z.purges.purgerRunning = len(remaining) > 0
	return len(remaining) == 0
}

// sweep checks every indexed file against the rules. It reports whether all files were handled, and whether the zone
// stopped first.
func (z *Zone) sweep() (complete, stopped bool) {
	var t throttle
	t.startBatch(z.conf.Load().Purger)
	complete = true
	for i := range z.shards {
		s := &z.shards[i]
		for at := 1; ; at++ {
			s.mu.Lock()
			if at >= len(s.records) {
				s.mu.Unlock()
				break
			}
			key, stored := s.records[at].key, s.records[at].blocks != 0
			s.mu.Unlock()
			if !stored {
				continue
			}
			complete = z.sweepFile(key) && complete
			if t.batchFull() {
				limits := z.conf.Load().Purger
				if !z.sleep(limits.Sleep) {
					return false, true
				}
				t.startBatch(limits)
			}
		}
	}
	return complete, false
}

// sweepFile removes a file if a rule matches it. It returns false if the file could not be checked or removed.
func (z *Zone) sweepFile(key Key) bool {
	f, err := z.sys.Open(z.filePath(key))
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil {
		return false
	}
	h, err := readHeader(f, info.Size())
	if errors.Is(err, errNewerFormat) { // it may match, and a newer version would serve it
		_, err = z.removeFile(key, fileFingerprint(info))
		return err == nil
	}
	if err != nil {
		return isCorruption(err) || errors.Is(err, errNotCacheFile) // Get will not serve it
	}
	if !z.purges.active().matches(&Entry{keyText: h.keyText, slot: slotInfo{written: h.written}}) {
		return true
	}
	_, err = z.removeFile(key, fileFingerprint(info))
	return err == nil
}
