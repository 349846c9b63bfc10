# Adds a WAL archive and nightly base backups in the bucket of spec.objectStorage. It uses CloudNativePG's built-in
# Barman Cloud support, which is deprecated, and needs an image with Barman, as the default one of 1.28 is.
extends: cloudnative-pg
resources:
- {group: postgresql.cnpg.io, resource: clusters}
- {group: postgresql.cnpg.io, resource: scheduledbackups}
template:
  spec:
    env:
    - {name: AWS_DEFAULT_REGION, value: $(TIM_S3_REGION)}
    backup:
      retentionPolicy: 7d
      barmanObjectStore:
        destinationPath: s3://$(TIM_S3_PATH)/databases
        # The ID keeps a restored or refilled database of the same name out of its predecessor's archive.
        serverName: $(TIM_DATABASE)-$(TIM_DATABASE_ID)
        endpointURL: $(TIM_S3_ENDPOINT)
        s3Credentials:
          accessKeyId: {name: $(TIM_S3_SECRET), key: $(TIM_S3_ID_KEY)}
          secretAccessKey: {name: $(TIM_S3_SECRET), key: $(TIM_S3_SECRET_KEY)}
        wal: {compression: gzip}
        data: {compression: gzip}
companions:
- apiVersion: postgresql.cnpg.io/v1
  kind: ScheduledBackup
  spec:
    cluster: {name: $(TIM_DATABASE)}
    schedule: 0 0 2 * * *   # the first field is the second
    immediate: true
    backupOwnerReference: self
