package oidctest

import (
	"io"
	"net/http"
)

// Failure is a way in which a provider fails a request.
type Failure = http.HandlerFunc

// Interceptor is the type of Behavior.Intercept.
type Interceptor = func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc)

// Respond returns the Failure that sends a response.
func Respond(status int, body string) Failure {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body) // the test sees a lost response
	}
}

// Reset is the Failure that closes the connection.
func Reset(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

// Hang is the Failure that waits until the connection is closed.
func Hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// Throttle is the Failure that asks for a pause of a minute.
func Throttle(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Retry-After", "60")
	w.WriteHeader(http.StatusTooManyRequests)
}

// FailAt fails all requests for a path.
func FailAt(path string, fail Failure) Interceptor {
	return func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if r.URL.Path == path {
			serve = fail
		}
		serve(w, r)
	}
}

// FailFor fails the token requests of one user.
func (p *Provider) FailFor(user string, fail Failure) Interceptor {
	return func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if p.UserOf(r.FormValue("refresh_token")+r.FormValue("code")) == user {
			serve = fail
		}
		serve(w, r)
	}
}
