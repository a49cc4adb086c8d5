// Package growth tests that the cost of each file system operation grows no faster than it must. Its
// tests run an operation at the sizes n and 10n on a real log and store, and compare counts of work
// and peak memory.
package growth
