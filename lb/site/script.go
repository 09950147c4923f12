package site

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// compileSplitPathInfo compiles fastcgi_split_path_info.
func (s *Settings) compileSplitPathInfo(conf *config.Regex, table *variable.Table) (err error) {
	if conf == nil {
		return nil
	}
	s.splitPathInfo, err = variable.CompileRegex(table, *conf)
	if err == nil && s.splitPathInfo.NumGroups() != 2 {
		return conf.Pos.Errorf(`pattern "%s" must have 2 captures`, conf.Pattern)
	}
	return err
}

// SplitScript implements request.FastCGIPathSplitter.
func (l *Location) SplitScript(r *request.Request) (script, pathInfo []byte) {
	script = r.Path
	if l.splitPathInfo != nil {
		if pairs := r.MatchPathRegex(l.splitPathInfo); pairs != nil {
			group := func(n int) []byte { return r.Path[max(pairs[2*n], 0):max(pairs[2*n+1], 0)] }
			script = group(1)
			pathInfo = group(2)
		}
	}
	if index := l.Conf.FastCGIScript.Index; index != "" && len(script) > 0 && script[len(script)-1] == '/' {
		script = r.Arena().CommitScratch(append(append(r.Arena().Scratch(), script...), index...))
	}
	return script, pathInfo
}
