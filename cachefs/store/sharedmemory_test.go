package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/membudget"
)

func TestMemTablesShareTheBudget(t *testing.T) {
	for stores, want := range map[int]int64{1: 8 << 20, 200: 200 << 20} {
		budget := membudget.New(256 << 20)
		shared, idle, total := NewSharedMemory(budget, stores), budget.Size(membudget.Records), int64(0)
		var all []*storeMemory
		for range stores {
			s := openMemory(Config{Memory: shared})
			all, total = append(all, s), total+s.memTables()
		}
		require.Equal(t, want, total)
		require.Less(t, budget.Size(membudget.Records), idle)
		for _, s := range all {
			s.close()
		}
		require.Equal(t, idle, budget.Size(membudget.Records), "closed stores return their memory")
	}
}
