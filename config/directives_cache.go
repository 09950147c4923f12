package config

import "time"

// cacheDirectives returns proxy_cache* and related directives.
func cacheDirectives() []directiveSpec {
	c := func(s *scope) *CacheSettings { return &s.settings.ProxySettings.Cache }
	spec := func(name string, a argSpec, set setter) directiveSpec {
		return directiveSpec{name: name, contexts: inHTTPAll, args: a, set: set}
	}
	listSpec := func(name string, set setter) directiveSpec {
		return directiveSpec{name: name, contexts: inHTTPAll, args: argsMore1, repeatable: true, set: set}
	}
	return []directiveSpec{
		{name: "proxy_cache_path", contexts: InHTTP, args: argsMore2, repeatable: true, set: setCachePath},
		spec("proxy_cache", args1, setCache),
		spec("proxy_cache_key", args1, text(func(s *scope) *Text { return &c(s).Key })),
		listSpec("proxy_cache_valid", setCacheValid),
		listSpec("proxy_cache_methods", bitmask(func(s *scope) *CacheMethods { return &c(s).Methods },
			keyword[CacheMethods]{"GET", CacheGet}, keyword[CacheMethods]{"HEAD", CacheHead}, keyword[CacheMethods]{"POST", CachePost})),
		spec("proxy_cache_min_uses", args1, number(func(s *scope) *int { return &c(s).MinUses })),
		listSpec("proxy_cache_bypass", texts(func(s *scope) *[]Text { return &c(s).Bypass })),
		listSpec("proxy_no_cache", texts(func(s *scope) *[]Text { return &c(s).NoStore })),
		listSpec("proxy_cache_purge", texts(func(s *scope) *[]Text { return &c(s).Purge })),
		listSpec("proxy_cache_use_stale", bitmask(func(s *scope) *UseStale { return &c(s).UseStale }, useStaleKeywords()...)),
		spec("proxy_cache_background_update", argsFlag, flag(func(s *scope) *bool { return &c(s).Background })),
		spec("proxy_cache_revalidate", argsFlag, flag(func(s *scope) *bool { return &c(s).Revalidate })),
		spec("proxy_cache_lock", argsFlag, flag(func(s *scope) *bool { return &c(s).Lock })),
		spec("proxy_cache_lock_timeout", args1, msec(func(s *scope) *time.Duration { return &c(s).LockTimeout })),
		spec("proxy_cache_lock_age", args1, msec(func(s *scope) *time.Duration { return &c(s).LockAge })),
		spec("proxy_cache_convert_head", argsFlag, flag(func(s *scope) *bool { return &c(s).ConvertHead })),
		spec("proxy_cache_max_range_offset", args1, offset(func(s *scope) *int64 { return &c(s).MaxRangeOffset })),
		{name: "proxy_cache_rfc", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &c(s).RFC }),
			reason: "weir's own: on unless written; RFC 9111 decides where nginx departs from it"},
		{name: "proxy_cache_heuristic", contexts: inHTTPAll, args: args1, set: sec(func(s *scope) *time.Duration { return &c(s).Heuristic }),
			reason: "weir's own: replies are fresh for a tenth of the time since their Last-Modified, at most so long"},
		spec("proxy_force_ranges", argsFlag, flag(func(s *scope) *bool { return &c(s).ForceRanges })),
		spec("slice", args1, size(func(s *scope) *int64 { return &c(s).Slice })),
		spec("proxy_store", args1, setStore),
		spec("proxy_store_access", args1|args2|args3, setStoreAccess),
	}
}

func useStaleKeywords() []keyword[UseStale] {
	return []keyword[UseStale]{
		{"error", StaleError}, {"timeout", StaleTimeout}, {"invalid_header", StaleInvalidHeader},
		{"updating", StaleUpdating}, {"http_500", StaleHTTP500}, {"http_502", StaleHTTP502},
		{"http_503", StaleHTTP503}, {"http_504", StaleHTTP504}, {"http_403", StaleHTTP403},
		{"http_404", StaleHTTP404}, {"http_429", StaleHTTP429}, {"non_idempotent", StaleNonIdempotent}, {"off", 0},
	}
}
