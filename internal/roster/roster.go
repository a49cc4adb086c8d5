// Package roster registers values under names that several of them can share.
package roster

import (
	"slices"
	"sync"
)

// Roster holds the values of each name in the order of their registration. The zero Roster is empty.
// It is safe for concurrent use.
type Roster[T comparable] struct {
	mu     sync.Mutex
	byName map[string][]T
}

// Add registers a value until remove is called.
func (r *Roster[T]) Add(name string, value T) (remove func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byName == nil {
		r.byName = map[string][]T{}
	}
	r.byName[name] = append(r.byName[name], value)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.byName[name] = slices.DeleteFunc(r.byName[name], func(v T) bool { return v == value }); len(r.byName[name]) == 0 {
			delete(r.byName, name)
		}
	}
}

// Find returns the oldest value of a name that match accepts, or the zero value. A nil match accepts all.
func (r *Roster[T]) Find(name string, match func(T) bool) (found T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, value := range r.byName[name] {
		if match == nil || match(value) {
			return value
		}
	}
	return found
}

// Oldest returns the oldest value of each name.
func (r *Roster[T]) Oldest() map[string]T {
	r.mu.Lock()
	defer r.mu.Unlock()
	oldest := make(map[string]T, len(r.byName))
	for name, values := range r.byName {
		oldest[name] = values[0]
	}
	return oldest
}
