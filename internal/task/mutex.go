package task

import "sync"

// SlowMutex is a mutex whose holder may wait for a timer, the network or a disk. A wait for a sync.Mutex stops the clock of
// testing/synctest, so in a simulation such a holder would never continue. The zero value is unlocked.
type SlowMutex struct {
	once   sync.Once
	locked chan struct{}
}

func (m *SlowMutex) channel() chan struct{} {
	m.once.Do(func() { m.locked = make(chan struct{}, 1) })
	return m.locked
}

// Lock waits until m is free and locks it.
func (m *SlowMutex) Lock() { m.channel() <- struct{}{} }

// TryLock locks m if it is free, and reports whether it was.
func (m *SlowMutex) TryLock() bool {
	select {
	case m.channel() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock unlocks m, which must be locked.
func (m *SlowMutex) Unlock() {
	select {
	case <-m.channel():
	default:
		panic("unlock of an unlocked SlowMutex")
	}
}

// SlowRWMutex is to sync.RWMutex what SlowMutex is to sync.Mutex.
type SlowRWMutex struct {
	writer  SlowMutex
	readers sync.WaitGroup
}

// RLock waits for the writers that came earlier, and locks m for reading.
func (m *SlowRWMutex) RLock() {
	m.writer.Lock()
	defer m.writer.Unlock()
	m.readers.Add(1)
}

// RUnlock undoes RLock.
func (m *SlowRWMutex) RUnlock() { m.readers.Done() }

// Lock waits until m is free, and locks it for writing.
func (m *SlowRWMutex) Lock() {
	m.writer.Lock()
	m.readers.Wait()
}

// Unlock undoes Lock.
func (m *SlowRWMutex) Unlock() { m.writer.Unlock() }
