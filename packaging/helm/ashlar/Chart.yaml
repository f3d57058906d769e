apiVersion: v2
name: ashlar
description: A distributed file and object store, with S3 and HDFS gateways and a CSI driver
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.28.0-0"
