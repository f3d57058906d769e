//! Comparisons with Intel's ISA-L, which is loaded at run time.

#![expect(clippy::print_stdout, reason = "the output reports a skipped test and the speeds")]

use std::ffi::c_int;
use std::time::{Duration, Instant};

use libloading::Library;

use super::tests::{all_kernels, allowed_codes, encoder, random_columns, slices};
use super::*;

type GenerateMatrix = unsafe extern "C" fn(*mut u8, c_int, c_int);
type InitTables = unsafe extern "C" fn(c_int, c_int, *const u8, *mut u8);
type EncodeData = unsafe extern "C" fn(c_int, c_int, c_int, *const u8, *const *const u8, *const *mut u8);

fn load(test: &str) -> Option<Library> {
    // SAFETY: the library has no initializers with preconditions.
    let library = unsafe { Library::new("libisal.so.2") };
    library.inspect_err(|_| println!("SKIPPED: {test}: ISA-L is missing; install libisal2")).ok()
}

/// Returns an encoder with the Cauchy matrix that ISA-L generates itself.
fn isal_encoder(library: &Library, code: ErasureCode) -> impl Fn(&[&[u8]], &mut [&mut [u8]]) {
    let k = code.data();
    let m = code.parity();
    let mut matrix = vec![0; (k + m) * k];
    let mut tables = vec![0; 32 * k * m];
    // SAFETY: the types and the sizes of the buffers match erasure_code.h.
    let encode = unsafe {
        let generate = library.get::<GenerateMatrix>(b"gf_gen_cauchy1_matrix").expect("a symbol");
        let init = library.get::<InitTables>(b"ec_init_tables").expect("a symbol");
        generate(matrix.as_mut_ptr(), (k + m) as c_int, k as c_int);
        init(k as c_int, m as c_int, matrix[k * k..].as_ptr(), tables.as_mut_ptr());
        library.get::<EncodeData>(b"ec_encode_data").expect("a symbol")
    };
    move |data, parity| {
        let length = data[0].len();
        assert!(data.len() == k && data.iter().all(|column| column.len() == length));
        assert!(parity.len() == m && parity.iter().all(|column| column.len() == length));
        let data: Vec<_> = data.iter().map(|column| column.as_ptr()).collect();
        let parity: Vec<_> = parity.iter_mut().map(|column| column.as_mut_ptr()).collect();
        // SAFETY: there are k and m buffers of `length` bytes.
        unsafe { encode(length as c_int, k as c_int, m as c_int, tables.as_ptr(), data.as_ptr(), parity.as_ptr()) }
    }
}

fn slices_mut(columns: &mut [Vec<u8>]) -> Vec<&mut [u8]> {
    columns.iter_mut().map(Vec::as_mut_slice).collect()
}

#[test]
fn parity_equals_that_of_isal() {
    let Some(library) = load("parity_equals_that_of_isal") else { return };
    for code in allowed_codes() {
        let data = random_columns(code.data(), 4096);
        let mut expected = vec![vec![0; 4096]; code.parity()];
        isal_encoder(&library, code)(&slices(&data), &mut slices_mut(&mut expected));
        for kernels in all_kernels() {
            assert!(encoder(kernels, code).apply(&slices(&data)) == expected, "{code} with {}", kernels.name);
        }
    }
}

/// Returns the GB/s of data in the fastest of several passes over `data`, in steps of 1 MiB as in the task.
fn speed(code: ErasureCode, data: &[Vec<u8>], encode: impl Fn(&[&[u8]], &mut [&mut [u8]])) -> f64 {
    const STEP: usize = 1 << 20;
    let mut parity = vec![vec![0; STEP]; code.parity()];
    let mut pass = || {
        let started = Instant::now();
        for offset in (0..data[0].len()).step_by(STEP) {
            encode(
                &data.iter().map(|column| &column[offset..offset + STEP]).collect::<Vec<_>>(),
                &mut slices_mut(&mut parity),
            );
        }
        started.elapsed()
    };
    let fastest: Duration = (0..20).map(|_| pass()).min().expect("several passes");
    (data.len() * data[0].len()) as f64 / fastest.as_secs_f64() / 1e9
}

#[test]
#[ignore = "a benchmark"]
fn report_encoding_speed() {
    let Some(library) = load("report_encoding_speed") else { return };
    for (k, m) in [(4, 2), (6, 3), (10, 4)] {
        let code = ErasureCode::new(k, m).expect("allowed");
        let data: Vec<_> = random_columns(k, 64 << 10).iter().map(|column| column.repeat(256)).collect();
        let kernels = rusty_erasure_accel::kernels().unwrap_or(Kernels::scalar());
        let transform = encoder(kernels, code);
        let own = speed(code, &data, |data, parity| transform.apply_into(data, parity));
        let isal = speed(code, &data, isal_encoder(&library, code));
        println!("{code}: {} {own:.1} GB/s, ISA-L {isal:.1} GB/s, ratio {:.2}", kernels.name, own / isal);
    }
}
