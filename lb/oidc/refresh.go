package oidc

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/tick"
)

// A provider takes the second use of a refresh token for theft. A node therefore claims a refresh before it sends the token: it
// removes the token from the stored session, on the condition that the session is unchanged. Only one node can succeed. That node
// stores the new tokens, or puts the old one back if the provider has certainly not used it. If it does neither, the refresh is
// lost, and the user logs in again.

const (
	// refreshWait bounds how long a request with expired tokens waits for new ones. It outlasts an election.
	refreshWait = 5 * time.Second
	// lostAfter is the time after which an unfinished refresh counts as lost.
	lostAfter = time.Minute
	// lostGracePeriod lets a node that has waited for a quorum finish its refresh, before another node ends the session.
	lostGracePeriod = 2 * time.Second
	// stallPeriod is how long requests do not wait for refreshes after one could not proceed.
	stallPeriod = 15 * time.Second
	// recoveryPeriod is how long a provider must not have failed before a session ends for a lack of tokens.
	recoveryPeriod = 10 * time.Second

	maxConcurrentRefreshes = 64 // per provider and process
	claimPollInterval      = 10 * time.Millisecond
)

// freshSession returns the session of a cookie, or nil if it has ended. It starts a refresh that is due. If the tokens have expired,
// it waits for the result, and returns the old ones if there is none.
func (p *Provider) freshSession(cookie secret, now int64) (*cachedSession, error) {
	s, err := p.lookUp(cookie, now)
	if s == nil {
		return nil, err
	}
	hasExpired := now >= s.TokensExpire
	isBeingRefreshed := now < s.ClaimedAt+refreshWait.Milliseconds()
	isDue := now >= s.RefreshAt || (hasExpired && isBeingRefreshed)
	if !isDue || now < s.retryAt.Load() {
		return s, nil
	}
	done := p.startRefresh(cookie, s)
	if !hasExpired || now < p.stalledAt.Load()+stallPeriod.Milliseconds() {
		return s, nil
	}
	timer := time.NewTimer(refreshWait)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
		p.stalledAt.Store(time.Now().UnixMilli())
	}
	return p.lookUp(cookie, time.Now().UnixMilli())
}

// startRefresh refreshes a session in the background, unless this process does so already. The channel is closed at the end.
func (p *Provider) startRefresh(cookie secret, cached *cachedSession) <-chan struct{} {
	svc := p.service
	svc.mu.Lock()
	defer svc.mu.Unlock()
	if done := svc.refreshes[cached.key]; done != nil {
		return done
	}
	done := make(chan struct{})
	if svc.isStopping() {
		close(done)
		return done
	}
	svc.refreshes[cached.key] = done
	svc.running.Go(func() {
		defer close(done)
		err := svc.tasks.Run("OIDC refresh", func() error { return p.refresh(svc.ctx, cookie) })
		if err != nil {
			cached.retryAt.Store(time.Now().Add(retryInterval).UnixMilli())
			p.reportStall(err)
		}
		svc.mu.Lock()
		defer svc.mu.Unlock()
		delete(svc.refreshes, cached.key)
	})
	return done
}

// reportStall records that a refresh has not succeeded, and logs the first of a series.
func (p *Provider) reportStall(err error) {
	now := time.Now().UnixMilli()
	if last := p.stalledAt.Swap(now); now >= last+stallPeriod.Milliseconds() {
		p.logf(errorlog.Error, "cannot refresh sessions, which continue with their old tokens: %v", err)
	}
}

// refresh brings a session up to date. After an error, the session continues with its old tokens.
func (p *Provider) refresh(ctx context.Context, cookie secret) error {
	s, err := p.read(ctx, cookie)
	switch {
	case s == nil:
		return err
	case time.Now().UnixMilli() >= s.RefreshAt && s.RefreshToken == "":
		return p.endIfLoginIsPossible(ctx, s)
	case time.Now().UnixMilli() >= s.RefreshAt:
		err := p.claimAndRefresh(ctx, s)
		if !errors.Is(err, errChanged) {
			return err
		}
		s, err = p.read(ctx, cookie)
		if s == nil {
			return err
		}
	}
	p.awaitChange(ctx, s, time.UnixMilli(s.ClaimedAt).Add(refreshWait))
	return nil
}

// awaitChange waits until s is outdated, and reports whether that has happened before the deadline.
func (p *Provider) awaitChange(ctx context.Context, s *session, deadline time.Time) bool {
	key := p.sessionKey(s.cookie)
	for time.Now().Before(deadline) && !p.service.isStopping() && tick.Sleep(ctx, claimPollInterval) {
		if e, err := p.service.store().Get(key, s.entry.Revision); err == nil && e.Revision != s.entry.Revision {
			return true
		}
	}
	return false
}

// claimAndRefresh returns errChanged if another node has claimed the refresh.
func (p *Provider) claimAndRefresh(ctx context.Context, s *session) error {
	select {
	case p.refreshSlots <- struct{}{}:
		defer func() { <-p.refreshSlots }()
	case <-p.service.stopping:
		return nil
	}
	if p.failure.Load() != nil {
		if err := p.probe(ctx, retryInterval); err != nil {
			return err
		}
	}
	m, err := p.getMetadata(ctx)
	if err != nil || p.service.isStopping() {
		return err
	}
	claim := *s
	claim.RefreshToken = ""
	err = p.write(ctx, &claim, func() {
		claim.ClaimedAt = time.Now().UnixMilli()
		claim.RefreshAt = claim.ClaimedAt + lostAfter.Milliseconds()
	})
	if err != nil {
		return err
	}
	s.entry.Revision = claim.entry.Revision
	return p.finishRefresh(ctx, m, s)
}

// finishRefresh sends the refresh token of s, which this process has claimed, and stores the result.
func (p *Provider) finishRefresh(ctx context.Context, m *metadata, s *session) error {
	tokens, err := p.requestTokens(ctx, m, url.Values{"grant_type": {"refresh_token"}, "refresh_token": {s.RefreshToken}})
	if failure, ok := errors.AsType[*unavailableError](err); ok && failure.mayBeProcessed {
		p.failedRefreshes.Add(1)
		return fmt.Errorf("%w; the refresh token is not sent again, because the provider may have used it", err)
	}
	if err == nil {
		if tokens.RefreshToken != "" { // keep it even if the keys or the UserInfo are unavailable
			s.RefreshToken = tokens.RefreshToken
		}
		err = p.acceptTokens(ctx, m, s, tokens)
	}
	switch {
	case err == nil:
		p.refreshed.Add(1)
	case isUnavailable(err):
		p.failedRefreshes.Add(1)
		s.RefreshAt = time.Now().Add(retryInterval).UnixMilli()
	default:
		p.rejectedRefreshes.Add(1)
		p.logf(errorlog.Error, "ending the session of %.100q, because its refresh has failed: %v", s.Subject, err)
		return p.endSession(ctx, s)
	}
	if writeErr := p.write(ctx, s, nil); writeErr != nil {
		return writeErr
	}
	if err == nil {
		p.stalledAt.Store(0)
	}
	return err
}

// endIfLoginIsPossible ends a session that cannot be refreshed, unless the provider or the store is unavailable.
func (p *Provider) endIfLoginIsPossible(ctx context.Context, s *session) error {
	if err := p.probe(ctx, recoveryPeriod); err != nil {
		return err
	}
	latest, err := p.readLatest(ctx, s.cookie)
	if latest == nil || latest.entry.Revision != s.entry.Revision {
		return err
	}
	if s.ClaimedAt == 0 {
		p.logf(errorlog.Info, "ending the session of %.100q, whose tokens have expired: the provider has issued no refresh token", s.Subject)
		return p.endSession(ctx, s)
	}
	if p.awaitChange(ctx, s, time.Now().Add(lostGracePeriod)) || p.service.isStopping() {
		return nil
	}
	p.logf(errorlog.Warn, "ending the session of %.100q, because the result of its last refresh was lost", s.Subject)
	return p.endSession(ctx, s)
}

func (p *Provider) endSession(ctx context.Context, s *session) error {
	_, err := p.end(ctx, Selector{Key: p.sessionKey(s.cookie)})
	if errors.Is(err, ErrEndPending) {
		return nil
	}
	return err
}

func (p *Provider) end(ctx context.Context, selector Selector) (int, error) {
	if p.service.store() == nil {
		return 0, errNoStore
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	return p.service.store().End(ctx, selector)
}
