package variable

import (
	"fmt"
	"math/big"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oschwald/maxminddb-golang/v2"
	"golang.org/x/text/language"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
)

// GeoIP is a MaxMind database and the variables defined on it.
type GeoIP struct {
	conf            *config.GeoIP
	opts            GeoIPOptions
	vars            []*geoIPVar
	currentDB       atomic.Pointer[loadedDB]
	lastReloadCheck atomic.Int64 // Unix time of the last check for a changed file
}

// GeoIPOptions provides the function that reads a database and the logger for reload errors.
type GeoIPOptions struct {
	Read  func(name string) ([]byte, error)
	Log   *errorlog.Logger
	Tasks *task.Supervisor // may be nil
}

// loadedDB is one revision of the database. It is read into memory because overwriting a memory-mapped file would crash
// the process.
type loadedDB struct {
	db      *maxminddb.Reader
	modTime time.Time
}

type geoIPVar struct {
	geoIP           *GeoIP
	conf            *config.GeoIPVar
	nameConflictErr error     // set if the variable's name is already taken; Compile returns it
	addrTemplate    *Template // nil means the client's address
	dataPaths       [][]any
}

// NewGeoIP declares the variables of a database. Compile must be called before they are read.
func NewGeoIP(t *Table, conf *config.GeoIP, opts GeoIPOptions) *GeoIP {
	g := &GeoIP{conf: conf, opts: opts}
	for i := range conf.Vars {
		v := &geoIPVar{geoIP: g, conf: &conf.Vars[i]}
		for _, path := range v.conf.Paths {
			v.dataPaths = append(v.dataPaths, parseDataPath(path))
		}
		v.nameConflictErr = t.AddMappedVariable(v.conf.Name, v.get)
		g.vars = append(g.vars, v)
	}
	return g
}

// parseDataPath converts the numeric elements of a lookup path to array indexes.
func parseDataPath(path []string) (list []any) {
	for _, word := range path {
		if n, err := strconv.Atoi(word); err == nil {
			list = append(list, n)
		} else {
			list = append(list, word)
		}
	}
	return list
}

// Compile compiles the address source of each GeoIP variable and reads the database file.
func (g *GeoIP) Compile(t *Table) (err error) {
	for _, v := range g.vars {
		if v.nameConflictErr != nil {
			return v.conf.Pos.Errorf("%v", v.nameConflictErr)
		}
		if !v.conf.Source.IsZero() {
			v.addrTemplate, err = CompileConfig(t, v.conf.Source)
			if err != nil {
				return err
			}
		}
	}
	if err := g.load(); err != nil {
		return g.conf.Pos.Errorf("%v", err)
	}
	return nil
}

func (g *GeoIP) load() error {
	g.lastReloadCheck.Store(time.Now().Unix())
	e := &loadedDB{}
	if info, err := os.Stat(g.conf.File); err == nil { // If Stat fails, reading the file below reports the error.
		e.modTime = info.ModTime()
	}
	text, err := g.opts.Read(g.conf.File)
	if err != nil {
		return fmt.Errorf("open() %q failed (%w)", g.conf.File, errno.Of(err))
	}
	e.db, err = maxminddb.OpenBytes(text)
	if err != nil {
		return fmt.Errorf("%q is not a MaxMind DB (.mmdb) file (%w)", g.conf.File, err)
	}
	g.currentDB.Store(e)
	return nil
}

// reloadIfChanged reloads the file if it has changed (auto_reload). On error the current database stays in use.
func (g *GeoIP) reloadIfChanged() {
	info, err := os.Stat(g.conf.File)
	if err == nil && info.ModTime().Equal(g.currentDB.Load().modTime) {
		return
	}
	if err == nil {
		err = g.load()
	}
	if err != nil {
		g.opts.Log.Logf(errorlog.Error, 0, "geoip2: reload failed, keeping the previous database: %v", err)
	}
}

// database returns the current database and starts a reload check if one is due.
func (g *GeoIP) database() *loadedDB {
	if g.conf.Reload > 0 && !strings.HasPrefix(g.conf.File, config.PackedFilePathPrefix) {
		lastCheck := g.lastReloadCheck.Load()
		now := time.Now().Unix()
		if now-lastCheck >= int64(g.conf.Reload/time.Second) && g.lastReloadCheck.CompareAndSwap(lastCheck, now) {
			go g.opts.Tasks.Do("geoip2 reload", g.reloadIfChanged) // requests do not wait for the reload
		}
	}
	return g.currentDB.Load()
}

func (v *geoIPVar) get(s Source) ([]byte, bool) {
	e := v.geoIP.database()
	var value any
	if v.conf.Metadata {
		value = v.metadata(e)
	} else {
		value = v.lookup(e, s)
	}
	out, ok := v.appendValue(s.Arena().Scratch(), value)
	if !ok {
		return []byte(v.conf.Default), v.conf.Default != ""
	}
	return s.Arena().CommitScratch(out), true
}

// metadata returns the database metadata field that the variable selects, such as build_epoch.
func (v *geoIPVar) metadata(e *loadedDB) any {
	switch v.conf.Paths[0][0] {
	case "build_epoch":
		return uint64(e.db.Metadata.BuildEpoch)
	case "last_check":
		return v.geoIP.lastReloadCheck.Load()
	}
	return e.modTime.Unix()
}

// lookup returns the database's value for the address, or nil if there is none.
func (v *geoIPVar) lookup(e *loadedDB, s Source) (value any) {
	proxies := v.geoIP.conf.Proxies
	from := proxies.From
	if v.addrTemplate != nil {
		from = nil
	}
	addr, ok := addrToLookUp(s, v.addrTemplate, from, proxies.Recursive)
	if !ok {
		return nil
	}
	found := e.db.Lookup(addr)
	for _, path := range v.dataPaths {
		if err := found.DecodePath(&value, path...); err == nil && value != nil {
			return value
		}
	}
	return nil
}

// appendValue formats a database value. It returns false if the value is not a scalar.
func (v *geoIPVar) appendValue(dst []byte, value any) ([]byte, bool) {
	switch x := value.(type) {
	case string:
		if v.conf.Form == config.GeoIPAlpha3 {
			region, err := language.ParseRegion(x)
			return append(dst, region.ISO3()...), err == nil
		}
		return append(dst, x...), true
	case []byte:
		return append(dst, x...), true
	case bool:
		if x {
			return append(dst, '1'), true
		}
		return append(dst, '0'), true
	case float64:
		digits := 5
		if v.conf.Form == config.GeoIPDegrees {
			digits = 4
		}
		return strconv.AppendFloat(dst, x, 'f', digits, 64), true
	case float32:
		return strconv.AppendFloat(dst, float64(x), 'f', 5, 32), true
	case *big.Int:
		return fmt.Appendf(dst, "0x%032x", x), true
	case int, int32, int64, uint, uint16, uint32, uint64:
		return fmt.Append(dst, x), true
	}
	return dst, false // no value, or the path ends at a map or array
}
