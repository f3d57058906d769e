<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>a&amp;b</Key><LastModified>2026-01-01T00:00:00Z</LastModified><ETag>"abc"</ETag><Size>3</Size></Contents></ListBucketResult>
