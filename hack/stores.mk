.PHONY: stores
stores: ## test real object stores from PATH: MinIO, SeaweedFS, Garage, rclone, Ceph RGW and versitygw (RUN='-run TestStores/garage')
	@hack/scripts/need dev
	go test -tags stores ./e2e -count=1 -v -timeout 1h $(or $(RUN),-run '^TestStores$$')
