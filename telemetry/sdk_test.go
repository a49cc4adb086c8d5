package telemetry_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

// BenchmarkWriteWithSDK creates the three spans of BenchmarkWrite with the OpenTelemetry SDK, for
// comparison. It neither encodes the spans nor updates metrics.
func BenchmarkWriteWithSDK(b *testing.B) {
	provider := sdk.NewTracerProvider(sdk.WithBatcher(tracetest.NewNoopExporter()))
	defer func() { require.NoError(b, provider.Shutdown(context.Background())) }()
	tracer := provider.Tracer("bench")
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		ctx, span := tracer.Start(b.Context(), "fuse.write")
		span.SetAttributes(attribute.String("remora.volume", "data-db-0"), attribute.String("remora.op", "write"),
			attribute.Int("remora.fuse.unique", i), attribute.String("remora.waited_for", "cpu"),
			attribute.String("file.inode", "42"), attribute.Int("remora.io.offset", 4096),
			attribute.Int("remora.io.size", 4096), attribute.String("disk.io.direction", "write"),
			attribute.Int("remora.epoch", 1), attribute.Int("remora.seq", i))
		for _, stage := range []string{"overlay", "journal"} {
			_, child := tracer.Start(ctx, stage)
			child.End()
		}
		span.End()
	}
}
