"""Cross-origin requests."""

import urllib.error
import urllib.request

from s3_calls import refused


def test_cors_rules_admit_matching_origins(cluster, s3, bucket):
    key, origin = "paged", "https://app.example.com"
    s3.put_object(Bucket=bucket, Key=key, Body=b"1")
    url = s3.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": key}, ExpiresIn=3600)

    def send(method, headers):
        request = urllib.request.Request(f"{cluster.endpoint}/{bucket}/{key}" if method == "OPTIONS" else url,
                                         method=method, headers=headers)
        try:
            response = urllib.request.urlopen(request)
        except urllib.error.HTTPError as error:
            response = error
        return response.status, {name.lower(): value for name, value in response.headers.items()}

    preflight = {"Origin": origin, "Access-Control-Request-Method": "GET", "Access-Control-Request-Headers": "x-amz-date"}
    refused(404, "NoSuchCORSConfiguration", s3.get_bucket_cors, Bucket=bucket)
    assert send("OPTIONS", preflight)[0] == 403
    rules = [{"AllowedOrigins": ["https://*.example.com"], "AllowedMethods": ["GET"], "AllowedHeaders": ["x-amz-*"],
              "ExposeHeaders": ["ETag"], "MaxAgeSeconds": 60, "ID": "one"}]
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": rules})
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == rules
    status, headers = send("OPTIONS", preflight)
    assert (status, headers["access-control-allow-origin"], headers["access-control-max-age"]) == (200, origin, "60"), headers
    assert headers["access-control-allow-headers"] == "x-amz-date"
    assert send("OPTIONS", {**preflight, "Access-Control-Request-Method": "PUT"})[0] == 403
    assert send("OPTIONS", {**preflight, "Origin": "https://example.org"})[0] == 403
    assert send("OPTIONS", {})[0] == 400
    status, headers = send("GET", {"Origin": origin})
    assert (status, headers["access-control-allow-origin"], headers["access-control-expose-headers"]) == (200, origin, "ETag")
    status, headers = send("GET", {"Origin": "https://example.org"})
    assert status == 200 and "access-control-allow-origin" not in headers
    refused(400, "InvalidRequest", s3.put_bucket_cors, Bucket=bucket,
            CORSConfiguration={"CORSRules": [{"AllowedOrigins": ["*.*"], "AllowedMethods": ["GET"]}]})
    s3.delete_bucket_cors(Bucket=bucket)
    assert "access-control-allow-origin" not in send("GET", {"Origin": origin})[1]
    s3.delete_object(Bucket=bucket, Key=key)
