//! Reads and writes sockets, wakers, devices and files.

use std::ffi::{c_int, c_void};
use std::slice::from_raw_parts;
use std::sync::Arc;

use super::files::access_disk;
use super::{sockets, to_c};
use crate::context::SystemCall;
use crate::descriptors::Object;
use crate::device::Device;
use crate::disk::Access;
use crate::network::SocketId;

unsafe extern "C" {
    fn __real_recv(socket: c_int, buffer: *mut c_void, capacity: usize, flags: c_int) -> isize;
    fn __real_send(socket: c_int, bytes: *const c_void, length: usize, flags: c_int) -> isize;
    fn __real_read(descriptor: c_int, buffer: *mut c_void, capacity: usize) -> isize;
    fn __real_write(descriptor: c_int, bytes: *const c_void, length: usize) -> isize;
    fn __real_writev(descriptor: c_int, parts: *const libc::iovec, count: c_int) -> isize;
    fn __real_pread(file: c_int, buffer: *mut c_void, capacity: usize, offset: i64) -> isize;
    fn __real_pwrite(file: c_int, bytes: *const c_void, length: usize, offset: i64) -> isize;
}

fn send(mut call: SystemCall, socket: SocketId, parts: &[&[u8]]) -> isize {
    let result = call.network.send(socket, parts);
    call.record(result.unwrap_or(0) as u64);
    call.preempt();
    drop(call);
    to_c(result.map(usize::cast_signed))
}

/// Runs a real call, after the waits and unless the faults of its disk make it fail.
fn on_disk(descriptor: c_int, access: Access, real: impl FnOnce() -> isize) -> isize {
    let result = SystemCall::enter().map_or(Ok(()), |mut call| match call.descriptors.get(descriptor) {
        Some(Object::File(disk)) => access_disk(&mut call, disk, descriptor, access),
        _ => Ok(()),
    });
    to_c(result.map(|()| real()))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_recv(socket: c_int, buffer: *mut c_void, capacity: usize, flags: c_int) -> isize {
    let Some((mut call, socket)) = sockets::enter(socket) else {
        return unsafe { __real_recv(socket, buffer, capacity, flags) };
    };
    to_c(call.network.receive(socket, capacity, flags & libc::MSG_PEEK != 0).map(|bytes| {
        unsafe { buffer.cast::<u8>().copy_from_nonoverlapping(bytes.as_ptr(), bytes.len()) };
        bytes.len().cast_signed()
    }))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_send(socket: c_int, bytes: *const c_void, length: usize, flags: c_int) -> isize {
    let Some((call, socket)) = sockets::enter(socket) else {
        return unsafe { __real_send(socket, bytes, length, flags) };
    };
    send(call, socket, &[unsafe { from_raw_parts(bytes.cast(), length) }])
}

fn device_of(descriptor: c_int) -> Option<Arc<dyn Device>> {
    let call = SystemCall::enter()?;
    let Object::Device(index) = call.descriptors.get(descriptor)? else { return None };
    Some(Arc::clone(&call.devices[index]))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_read(descriptor: c_int, buffer: *mut c_void, capacity: usize) -> isize {
    let Some(device) = device_of(descriptor) else { return unsafe { __real_read(descriptor, buffer, capacity) } };
    let message = device.read();
    assert!(message.len() <= capacity, "the buffer is too small for a message");
    unsafe { buffer.cast::<u8>().copy_from_nonoverlapping(message.as_ptr(), message.len()) };
    message.len().cast_signed()
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_writev(descriptor: c_int, parts: *const libc::iovec, count: c_int) -> isize {
    let slices = || -> Vec<&[u8]> {
        let valid = unsafe { from_raw_parts(parts, count as usize) }.iter().filter(|part| !part.iov_base.is_null());
        valid.map(|part| unsafe { from_raw_parts(part.iov_base.cast(), part.iov_len) }).collect()
    };
    if let Some(device) = device_of(descriptor) {
        let message = slices().concat();
        return to_c(device.write(&message).map(|()| message.len().cast_signed()));
    }
    match sockets::enter(descriptor) {
        Some((call, socket)) => send(call, socket, &slices()),
        None => on_disk(descriptor, Access::Write, || unsafe { __real_writev(descriptor, parts, count) }),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_write(descriptor: c_int, bytes: *const c_void, length: usize) -> isize {
    if let Some(mut call) = SystemCall::enter()
        && let Some(waker @ Object::Waker(_)) = call.descriptors.get(descriptor)
    {
        call.signal(waker);
        call.preempt();
        return length.cast_signed();
    }
    on_disk(descriptor, Access::Write, || unsafe { __real_write(descriptor, bytes, length) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_pread(file: c_int, buffer: *mut c_void, capacity: usize, offset: i64) -> isize {
    on_disk(file, Access::Read, || unsafe { __real_pread(file, buffer, capacity, offset) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_pread64(file: c_int, buffer: *mut c_void, capacity: usize, offset: i64) -> isize {
    unsafe { __wrap_pread(file, buffer, capacity, offset) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_pwrite(file: c_int, bytes: *const c_void, length: usize, offset: i64) -> isize {
    on_disk(file, Access::Write, || unsafe { __real_pwrite(file, bytes, length, offset) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_pwrite64(file: c_int, bytes: *const c_void, length: usize, offset: i64) -> isize {
    unsafe { __wrap_pwrite(file, bytes, length, offset) }
}
