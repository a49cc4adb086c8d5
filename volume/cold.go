package volume

// OnDisk returns how much of a volume's content, given in bytes, each replica keeps on its disk if it
// evicts above the given limit. The seals of evicted blocks stay, and take 1.2% of their size.
func OnDisk(content, evictAbove int64) int64 {
	if evictAbove > 0 && evictAbove < content {
		return evictAbove + (content-evictAbove)/80
	}
	return content
}
