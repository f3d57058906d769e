//! Outside programs against the mount, the gateways and the web page. Each test runs a script of `testing/`, so that one test
//! runner schedules them with all other tests.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use integration_tests::binary;

const DEFERRING: [(&str, &str); 1] = [("ASHLAR_MOUNT_DURABILITY", "fsync")];

fn run(script: &str, environment: &[(&str, &str)]) -> Result<()> {
    let (file, arguments) = script.split_once(' ').unwrap_or((script, ""));
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testing").join(file);
    let status = Command::new(path)
        .args(arguments.split_whitespace())
        .env("ASHLAR", binary())
        .envs(environment.iter().copied())
        .status()?;
    ensure!(status.success(), "testing/{script} ended with {status}");
    Ok(())
}

/// pytest finds the files of a suite, but a new suite needs a caller.
#[test]
fn every_s3_and_hdfs_suite_has_a_caller() -> Result<()> {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let callers = fs::read_to_string(checkout.join("scripts/test-long.sh"))? + include_str!("programs.rs");
    let lines: Vec<&str> = callers.lines().collect();
    for gateway in ["s3", "hdfs"] {
        let script = format!("{gateway}/run.sh ");
        let mut called = Vec::new();
        for pair in lines.windows(2) {
            match pair[1].split_once(&script) {
                // The line above is the head of a loop over suites.
                Some((_, arguments)) if arguments.contains("$suite") => called.extend(pair[0].split([' ', ';'])),
                Some((_, arguments)) => called.extend(arguments.split([' ', '"']).next()),
                None => {}
            }
        }
        for entry in fs::read_dir(checkout.join("testing").join(gateway))? {
            let path = entry?.path();
            let name = path.file_stem().unwrap_or_default().to_string_lossy();
            let is_suite =
                if path.is_dir() { !name.starts_with(['.', '_']) && name != "java" } else { name.starts_with("test_") };
            let suite = name.trim_start_matches("test_");
            ensure!(!is_suite || called.contains(&suite), "neither programs.rs nor test-long.sh runs {script}{suite}");
            let is_hidden = name.starts_with("test_") && path.with_file_name(suite).is_dir();
            ensure!(!is_hidden, "{script}{suite} runs the directory, and not {name}.py");
        }
    }
    Ok(())
}

#[test]
fn mount_passes_fsx() -> Result<()> {
    run("mount/fsx.sh", &[])
}

#[test]
fn mount_passes_pjdfstest() -> Result<()> {
    run("mount/pjdfstest.sh", &[])
}

#[test]
fn mount_passes_pjdfstest_with_deferred_changes() -> Result<()> {
    run("mount/pjdfstest.sh", &DEFERRING)
}

#[test]
fn mount_of_a_person_passes_pjdfstest() -> Result<()> {
    run("mount/pjdfstest-personal.sh", &[])
}

#[test]
fn mount_serves_common_programs() -> Result<()> {
    run("mount/mount-programs.sh", &[])
}

#[test]
fn mount_serves_common_programs_with_deferred_changes() -> Result<()> {
    run("mount/mount-programs.sh", &DEFERRING)
}

#[test]
fn s3_serves_boto3_and_the_aws_cli() -> Result<()> {
    run("s3/run.sh clients", &[])
}

#[test]
fn s3_encrypts_objects() -> Result<()> {
    run("s3/run.sh encryption", &[])
}

#[test]
fn encryption_with_customer_keys_excludes_released_programs() -> Result<()> {
    run("s3/run.sh released", &[])
}

#[test]
fn s3_serves_common_clients() -> Result<()> {
    run("s3/run.sh matrix", &[])
}

#[test]
fn s3_serves_applications_written_for_minio() -> Result<()> {
    run("s3/run.sh applications", &[])
}

#[test]
fn s3_imports_other_stores() -> Result<()> {
    run("s3/run.sh migration", &[])
}

#[test]
fn s3_serves_only_listed_networks_without_tls() -> Result<()> {
    run("s3/run.sh networks", &[])
}

#[test]
fn hdfs_passes_the_contract_tests_of_hadoop() -> Result<()> {
    run("hdfs/run.sh contract -k ContractTests", &[])
}

#[test]
fn hdfs_behaves_like_hdfs() -> Result<()> {
    run("hdfs/run.sh contract -k BehaviorTests", &[])
}

#[test]
fn hdfs_covers_the_methods_and_commands_of_hadoop() -> Result<()> {
    run("hdfs/run.sh protocol", &[])
}

#[test]
fn hdfs_serves_a_migrated_warehouse() -> Result<()> {
    run("hdfs/run.sh warehouse", &[])
}

#[test]
fn hdfs_serves_encryption_zones() -> Result<()> {
    run("hdfs/run.sh zones", &[])
}

#[test]
fn hdfs_protects_its_connections() -> Result<()> {
    run("hdfs/run.sh protection", &[])
}

#[test]
fn hdfs_serves_common_clients() -> Result<()> {
    run("hdfs/run.sh clients", &[])
}

#[test]
fn hdfs_clients_survive_killed_processes() -> Result<()> {
    run("hdfs/run.sh faults", &[])
}

#[test]
fn hdfs_is_served_by_namenodes() -> Result<()> {
    run("hdfs/run.sh in_namenodes", &[])
}

#[test]
fn hdfs_accepts_kerberos_and_tokens() -> Result<()> {
    run("hdfs/run.sh kerberos", &[])
}

#[test]
fn nbd_serves_qemu_libnbd_and_ext4() -> Result<()> {
    run("nbd/run.sh", &[])
}

#[test]
fn s3_notifies_webhooks_and_kafka() -> Result<()> {
    run("notifications/run.sh", &[])
}

#[test]
fn exports_serve_nfs_and_smb_clients() -> Result<()> {
    run("exports/run.sh", &[])
}

#[test]
fn exports_serve_the_clients_of_linux() -> Result<()> {
    run("exports/run.sh kernel", &[])
}

#[test]
fn python_package_serves_data_tools() -> Result<()> {
    run("python/run.sh", &[])
}

#[test]
fn interfaces_agree_with_a_local_file_system() -> Result<()> {
    run("interfaces/run.sh recorded", &[])?;
    run("interfaces/run.sh seeded -k local_file_system", &[])
}

#[test]
fn interfaces_follow_logins_and_revocations() -> Result<()> {
    run("interfaces/run.sh seeded -k revocations", &[])
}

#[test]
fn interfaces_thrasher_detects_deliberate_breaks() -> Result<()> {
    run("interfaces/run.sh self-test", &[])
}

#[test]
fn sign_on_logins() -> Result<()> {
    run("sign-on/run.sh logins", &[])
}

#[test]
fn sign_on_accounts() -> Result<()> {
    run("sign-on/run.sh accounts", &[])
}

#[test]
fn sign_on_account_search() -> Result<()> {
    run("sign-on/run.sh account_search", &[])
}

#[test]
fn sign_on_company_search() -> Result<()> {
    run("sign-on/run.sh company_search", &[])
}

#[test]
fn sign_on_account_commands() -> Result<()> {
    run("sign-on/run.sh account_commands", &[])
}

#[test]
fn sign_on_active_directory() -> Result<()> {
    run("sign-on/run.sh active_directory", &[])
}

#[test]
fn sign_on_revocation() -> Result<()> {
    run("sign-on/run.sh revocation", &[])
}

#[test]
fn sign_on_sts() -> Result<()> {
    run("sign-on/run.sh sts", &[])
}

#[test]
fn sign_on_directory() -> Result<()> {
    run("sign-on/run.sh directory", &[])
}

#[test]
fn sign_on_hdfs() -> Result<()> {
    run("sign-on/run.sh hdfs", &[])
}

#[test]
fn sign_on_web() -> Result<()> {
    run("sign-on/run.sh web", &[])
}

#[test]
fn sign_on_browser() -> Result<()> {
    run("sign-on/run.sh browser", &[])
}

#[test]
fn sign_on_client_secrets() -> Result<()> {
    run("sign-on/run.sh client_secrets", &[])
}

#[test]
fn sign_on_proxies() -> Result<()> {
    run("sign-on/run.sh proxies", &[])
}

#[test]
fn sign_on_hosted_providers() -> Result<()> {
    run("sign-on/run.sh hosted_providers", &[])
}

#[test]
fn sign_on_health() -> Result<()> {
    run("sign-on/run.sh health", &[])
}

#[test]
fn encryption_keys() -> Result<()> {
    run("encryption/run.sh keys", &[])
}

#[test]
fn encryption_erasure() -> Result<()> {
    run("encryption/run.sh erasure", &[])
}

#[test]
fn encryption_recipes() -> Result<()> {
    run("encryption/run.sh recipes", &[])
}

#[test]
fn encryption_search() -> Result<()> {
    run("encryption/run.sh search", &[])
}

#[test]
fn encryption_vault() -> Result<()> {
    run("encryption/run.sh vault", &[])
}

#[test]
fn encryption_markers() -> Result<()> {
    run("encryption/run.sh markers", &[])
}

#[test]
fn encryption_key_streams() -> Result<()> {
    run("encryption/run.sh key_streams", &[])
}

#[test]
fn install_packages_work_under_systemd() -> Result<()> {
    run("install/run.sh packages", &[])
}

#[test]
fn install_packages_follow_the_guide_for_seven_hosts() -> Result<()> {
    run("install/run.sh guide", &[])
}

#[test]
fn install_image_runs_alone_and_with_compose() -> Result<()> {
    run("install/run.sh containers", &[])
}

#[test]
fn install_chart_runs_with_changing_addresses() -> Result<()> {
    run("install/run.sh chart", &[])
}

#[test]
fn install_csi_driver_provides_volumes() -> Result<()> {
    run("install/run.sh csi", &[])
}

#[test]
fn install_csi_volumes_outlive_their_mounts() -> Result<()> {
    run("install/run.sh csi_mounts", &[])
}

#[test]
fn install_chart_provisions_volumes_under_a_kubelet() -> Result<()> {
    run("install/run.sh kubelet", &[])
}

#[test]
fn web_page_works_in_a_browser() -> Result<()> {
    run("web/web-page.sh", &[])
}
