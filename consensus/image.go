package consensus

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/weir-lb/weir/config/durable"
)

// The image is written when no change has come for imagePause, and while they
// keep coming after imageTurns pauses: to write a file as a whole makes the log,
// which is on the same disk, wait.
const (
	imagePause = time.Second
	imageTurns = 10
)

// loadImage shows the state that this node served last, so that it serves it
// before it has found a leader. An image that is damaged is put aside: it is a
// help, not the truth. One of a newer version stays, and keeps this one from agreeing:
// the state has what it does not know.
func (c *Consensus) loadImage() error {
	for _, dir := range []string{c.o.raftDir(), filepath.Dir(filepath.Join(c.o.Dir, imageFile))} {
		if err := durable.MakeFolder(dir, 0o700); err != nil {
			return fmt.Errorf("consensus: %w", err)
		}
	}
	if err := c.applied.history.load(c.o.Dir); err != nil {
		c.o.Log.Warn(err.Error())
	}
	path := filepath.Join(c.o.Dir, imageFile)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("consensus: %w", err)
	}
	defer f.Close()
	s, err := ReadSnapshot(bufio.NewReader(f))
	switch {
	case err == nil:
		c.applied.put(s)
		return nil
	case errors.Is(err, ErrNewer):
		c.newer = fmt.Errorf("%s: %w", path, err)
		return nil
	}
	to, moveErr := c.o.quarantine(path)
	if moveErr != nil {
		return fmt.Errorf("consensus: %s: %w", path, errors.Join(err, moveErr))
	}
	c.o.Log.Warn(fmt.Sprintf("%s: %v; it was moved to %s", path, err, to))
	return nil
}

// publish hands new states on.
func (c *Consensus) publish() {
	for {
		select {
		case <-c.applied.fresh:
			c.applied.hand(c.o.OnState)
		case <-c.ctx.Done():
			return
		}
	}
}

// saveImages writes the image after changes. It has a goroutine of its own: a
// disk that hangs must not keep states from being handed on.
func (c *Consensus) saveImages() {
	written, failing := c.State(), false
	save := func() {
		s := c.State()
		if s == written {
			return
		}
		err := c.saveImage(s)
		e, _ := c.engine()
		switch {
		case err == nil:
			written, failing = s, false
		case e != nil && !failing: // else it was told what ails the disk
			failing = true
			c.o.Log.Warn(fmt.Sprintf("cluster: the agreed state cannot be saved: %v", err))
		}
	}
	tick := time.NewTicker(imagePause)
	defer tick.Stop()
	seen, turns := written, 0
	for {
		select {
		case <-tick.C:
			turns++
			if s := c.State(); s != seen && turns < imageTurns || turns < imageDelay(written, s) {
				seen = s
				continue
			}
			save()
			turns = 0
		case <-c.ctx.Done():
			save()
			return
		}
	}
}

// imageDelay returns the minimum number of pauses between two images. Keyval changes are frequent and the image is
// written whole, so the delay grows with the number of entries: about half a minute for a million. The log has the
// changes in the meantime.
func imageDelay(written, s *State) int {
	if !s.upstreams.Same(written.upstreams) || !s.nodes.Same(written.nodes) || !s.answers.Same(written.answers) {
		return 0
	}
	return len(s.pairs) / 256
}

// saveImage replaces the image as a whole.
func (c *Consensus) saveImage(s *State) error {
	path := filepath.Join(c.o.Dir, imageFile)
	f, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	// Requests are not repeated to an image, and what came of the last thousands of
	// them would be most of it.
	served := *s
	served.results = results{}
	w := bufio.NewWriter(f)
	if err = served.WriteSnapshot(w); err == nil {
		err = w.Flush()
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err = durable.Rename(path+".tmp", path); err == nil {
		err = c.applied.history.save(c.o.Dir)
	}
	return err
}
