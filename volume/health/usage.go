package health

// Usage is how full a volume's file system is, as df shows it to the application. For a block
// volume this differs from Replica.Used, which counts deleted files until they are trimmed. The
// zero value means that the usage is unknown.
type Usage struct {
	Bytes      uint64 `json:"bytes"` // used plus available
	UsedBytes  uint64 `json:"usedBytes"`
	Inodes     uint64 `json:"inodes"`
	UsedInodes uint64 `json:"usedInodes"`
}

// BytesPercent returns the share of bytes in use, rounded down, from 0 to 100.
func (u Usage) BytesPercent() int { return percent(u.UsedBytes, u.Bytes) }

// InodesPercent returns the share of inodes in use, rounded down, from 0 to 100.
func (u Usage) InodesPercent() int { return percent(u.UsedInodes, u.Inodes) }

func percent(used, total uint64) int {
	if total == 0 {
		return 0
	}
	return int(float64(min(used, total)) * 100 / float64(total))
}
